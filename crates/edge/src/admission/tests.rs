use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use fanfare_host::{TaskOrigin, Tasks};
use tokio::sync::oneshot;
use tokio::task::{JoinHandle, yield_now};

use super::*;
use crate::testing::admission_queue;

const PROXY: IpAddr = IpAddr::V4(std::net::Ipv4Addr::LOCALHOST);

/// A clock that advances by a millisecond for each step of work.
#[derive(Default)]
struct Steps(AtomicU64);

impl Clock for Steps {
    fn now(&self) -> Duration {
        Duration::from_millis(self.wall_ms())
    }

    fn wall_ms(&self) -> u64 {
        self.0.load(Relaxed)
    }

    fn sleep_until(&self, _: Duration) -> BoxFuture<'static, ()> {
        std::future::pending().boxed()
    }
}

/// Runs `work` as a task of the class `Read`.
fn as_reader<T>(work: impl Future<Output = T>) -> T {
    let labelled = async {
        set_class(Class::Read);
        work.await
    };
    on_behalf(labelled).now_or_never().unwrap()
}

struct Node {
    steps: Arc<Steps>,
    tasks: Tasks,
    stop: CancellationToken,
    queue: AdmissionQueue,
}

impl Node {
    fn start() -> Self {
        let (steps, tasks, stop) = <(Arc<Steps>, Tasks, CancellationToken)>::default();
        let queue = admission_queue(steps.clone(), &tasks, &stop, 1 << 20);
        Self {
            steps,
            tasks,
            stop,
            queue,
        }
    }

    /// Spawns a client's task that is always ready, until it has made five steps.
    fn client(&self, subject: &str) -> JoinHandle<()> {
        let steps = self.steps.clone();
        let work = async move {
            for _ in 0..5 {
                steps.0.fetch_add(1, Relaxed);
                checkpoint().await;
            }
        };
        let spawn = async {
            identify(&Flow::new(Some(&subject.into()), None));
            Some(self.tasks.spawn(self.queue.task(work)))
        };
        as_reader(spawn).unwrap()
    }

    fn flood(&self) -> Vec<JoinHandle<()>> {
        (0..500).map(|_| self.client("noisy")).collect()
    }

    /// Spawns the task of a new connection from [`PROXY`].
    fn connect(&self, work: impl Future<Output = ()> + Send + 'static) -> JoinHandle<()> {
        let origin = TaskOrigin::Connection(PROXY);
        (self.tasks).spawn(self.queue.client_tasks().wrap(origin, work.boxed()))
    }

    /// Opens 500 connections from [`PROXY`], whose handshakes take one step each.
    fn storm(&self) {
        for _ in 0..500 {
            let steps = self.steps.clone();
            self.connect(async move { _ = steps.0.fetch_add(1, Relaxed) });
        }
    }

    /// Opens a connection from [`PROXY`], and serves a request of this class on it. Returns a function
    /// that sends the next request, and says when the node has read it, which takes one step.
    async fn keep_alive(&self, class: Class) -> impl FnOnce() -> oneshot::Receiver<u64> + use<> {
        let (steps, hooks) = (self.steps.clone(), self.queue.client_tasks());
        let (respond, response) = oneshot::channel();
        let (send_head, head) = oneshot::channel::<oneshot::Sender<u64>>();
        self.connect(async move {
            set_class(class);
            hooks.end_request();
            respond.send(()).unwrap();
            _ = head.await.unwrap().send(steps.0.fetch_add(1, Relaxed));
        });
        response.await.unwrap();
        move || {
            let (report, read_at) = oneshot::channel();
            send_head.send(report).unwrap();
            read_at
        }
    }
}

#[tokio::test]
async fn the_delay_of_the_nodes_own_tasks_does_not_grow_with_the_clients() {
    let node = Node::start();
    let flood = node.flood();
    while !flood.iter().all(JoinHandle::is_finished) {
        let (steps, before) = (node.steps.clone(), node.steps.wall_ms());
        let heartbeat = node.tasks.spawn(async move { steps.wall_ms() - before });
        let steps_ahead = heartbeat.await.unwrap();
        assert!(steps_ahead <= 30, "{steps_ahead}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_client_is_not_parked_on_a_node_that_has_time_to_spare() {
    const REQUESTS: u32 = 20;
    let node = Node::start();
    let steps = node.steps.clone();
    let mut client = node.queue.task(async move {
        for _ in 0..REQUESTS {
            steps.0.fetch_add(1, Relaxed);
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
    });
    let mut polls = 0;
    let counted = std::future::poll_fn(move |cx| {
        polls += 1;
        client.poll_unpin(cx).map(|()| polls)
    });
    assert_eq!(node.tasks.spawn(counted).await.unwrap(), REQUESTS + 1);
}

#[tokio::test]
async fn a_quiet_client_passes_a_flood() {
    let node = Node::start();
    node.flood();
    node.client("quiet").await.unwrap();
    assert!(node.steps.wall_ms() < 250, "{}", node.steps.wall_ms());
}

#[tokio::test]
async fn new_sessions_behind_a_proxy_do_not_wait_for_the_reads_of_all_users() {
    let node = Node::start();
    for user in 0..500 {
        node.client(&format!("user{user}"));
    }
    let upgrade = async {
        identify(&Flow::new(None, Some([127, 0, 0, 1].into())));
        assert!(node.queue.session_wait(&current::flow()).is_none());
        Vec::from_iter((0..20).map(|_| node.tasks.spawn(node.queue.task(async {}))))
    };
    for first_turn in as_reader(upgrade) {
        first_turn.await.unwrap();
    }
    assert!(node.steps.wall_ms() < 250, "{}", node.steps.wall_ms());
}

#[tokio::test]
async fn a_request_does_not_wait_in_the_flow_of_the_previous_one_on_its_connection() {
    let node = Node::start();
    let (tasks, steps) = (node.queue.client_tasks(), node.steps.clone());
    let (send_head, head) = oneshot::channel();
    let origin = TaskOrigin::Connection(PROXY);
    let hooks = tasks.clone();
    let connection = async move {
        identify(&Flow::new(Some(&"noisy".into()), None));
        hooks.end_request();
        let sent: u64 = head.await.unwrap();
        assert!(steps.wall_ms() < sent + 100, "{}", steps.wall_ms() - sent);
    };
    let connection = node.tasks.spawn(tasks.wrap(origin, connection.boxed()));
    yield_now().await;
    node.flood();
    node.client("quiet").await.unwrap();
    send_head.send(node.steps.wall_ms()).unwrap();
    connection.await.unwrap();
}

#[tokio::test]
async fn a_request_on_an_open_connection_passes_a_storm_from_the_same_address() {
    let node = Node::start();
    let publish = node.keep_alive(Class::Publish).await;
    node.storm();
    let read_at = publish();
    node.storm();
    let read_at = read_at.await.unwrap();
    assert!(read_at < 100, "{read_at}");
}

#[tokio::test]
async fn a_publishers_next_request_passes_the_polls_from_the_same_address() {
    let node = Node::start();
    let mut connections = Vec::new();
    for class in [[Class::Live; 500], [Class::Live; 500]].join(&Class::Publish) {
        connections.push(node.keep_alive(class).await);
    }
    let mut read_at = Vec::from_iter(connections.into_iter().map(|send| send()));
    let read_at = read_at.swap_remove(500).await.unwrap();
    assert!(read_at < 100, "{read_at}");
}

#[tokio::test]
async fn a_stream_passes_a_storm_from_the_same_address() {
    let node = Node::start();
    let (steps, hooks) = (node.steps.clone(), node.queue.client_tasks());
    let (send_stream, stream) = oneshot::channel();
    node.connect(async move {
        let call = async move { assert!(steps.wall_ms() < 100, "{}", steps.wall_ms()) };
        _ = send_stream.send(hooks.wrap(TaskOrigin::Stream, call.boxed()));
    });
    let stream = stream.await.unwrap();
    node.storm();
    let call = node.tasks.spawn(stream);
    node.storm();
    call.await.unwrap();
}

#[tokio::test]
async fn tasks_that_are_dropped_while_they_wait_do_not_stall_the_others() {
    let node = Node::start();
    let (doomed, others) = (node.flood(), node.flood());
    for task in doomed {
        yield_now().await;
        task.abort();
    }
    for task in others {
        task.await.unwrap();
    }
    assert!(
        node.queue
            .take_report()
            .classes
            .iter()
            .all(|class| class.waiting == 0)
    );
}

#[tokio::test]
async fn waiting_tasks_can_end_after_the_node_has_stopped() {
    let node = Node::start();
    node.flood();
    node.client("quiet").await.unwrap();
    node.stop.cancel();
    node.tasks.close();
    node.tasks.wait().await;
    assert_eq!(node.steps.wall_ms(), 501 * 5);
}
