//! Lets a node decide when the tasks that serve its clients run.

use std::net::IpAddr;
use std::sync::Arc;

use futures_util::future::BoxFuture;

/// What a client's task does.
#[derive(Clone, Copy, Debug)]
pub enum TaskOrigin {
    /// It serves a new connection from this address.
    Connection(IpAddr),
    /// It serves a stream of the HTTP/2 connection whose task spawns it.
    Stream,
    /// It continues the work of the task that spawns it.
    Spawner,
}

type Task = BoxFuture<'static, ()>;

/// Wraps the futures of client tasks before they are spawned. The default leaves them unchanged.
#[derive(Clone, Default)]
pub struct ClientTasks(Option<Arc<dyn Fn(TaskOrigin, Task) -> Task + Send + Sync>>);

impl ClientTasks {
    pub fn new(wrap: impl Fn(TaskOrigin, Task) -> Task + Send + Sync + 'static) -> Self {
        Self(Some(Arc::new(wrap)))
    }

    pub fn wrap(&self, origin: TaskOrigin, task: Task) -> Task {
        match &self.0 {
            Some(wrap) => wrap(origin, task),
            None => task,
        }
    }
}
