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
pub struct ClientTasks {
    wrap: Option<Arc<dyn Fn(TaskOrigin, Task) -> Task + Send + Sync>>,
    on_request_end: Option<fn()>,
}

impl ClientTasks {
    pub fn new(wrap: impl Fn(TaskOrigin, Task) -> Task + Send + Sync + 'static) -> Self {
        Self {
            wrap: Some(Arc::new(wrap)),
            on_request_end: None,
        }
    }

    /// Sets the function that [`end_request`](Self::end_request) calls.
    #[must_use]
    pub fn on_request_end(self, hook: fn()) -> Self {
        Self {
            on_request_end: Some(hook),
            ..self
        }
    }

    pub fn wrap(&self, origin: TaskOrigin, task: Task) -> Task {
        match &self.wrap {
            Some(wrap) => wrap(origin, task),
            None => task,
        }
    }

    /// Reports that the current task has finished a response on its HTTP/1 connection. The next
    /// request may come from another client, because a proxy shares its connections.
    pub fn end_request(&self) {
        if let Some(hook) = self.on_request_end {
            hook();
        }
    }
}
