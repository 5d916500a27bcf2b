//! Changes that the client has not requested: lost subscriptions, and orders of the server API.

use std::sync::Arc;

use fanfare_core::name::TopicName;
use fanfare_core::receipt::Refusal;

use super::prepare::Plan;
use super::{Connection, Link, then};
use crate::centrifugo::errors::Ending;
use crate::centrifugo::orders::{MAX_WAITING, busy};
use crate::centrifugo::reply::{PushEvent, Reply, Unsubscribed};
use crate::centrifugo::token;
use crate::centrifugo::wire::{Order, Report, Task};

impl Connection {
    pub(super) fn run_tasks(&mut self, link: &mut Link<'_>) {
        let tasks = link
            .handle()
            .with_wire(|wire| std::mem::take(&mut wire.tasks));
        for task in tasks {
            match task {
                Task::Lost(topic, why) => self.report_loss(link, &topic, why),
                Task::Order(order, report) => self.run_order_in_turn(link, order, report),
            }
        }
    }

    pub(super) fn report_loss(&mut self, link: &Link<'_>, topic: &TopicName, why: Refusal) {
        let Some(subscription) = self.take_subscription(topic) else {
            return;
        };
        let ending = Ending::of(why.code);
        match ending.close {
            // In every SDK, the push ends a server-side subscription for good.
            Some(code) if subscription.is_server_side || !self.resubscribes => {
                link.handle()
                    .with_wire(|wire| wire.close_as = Some((why.code, code)));
                link.control().disconnect(why);
            }
            _ => self.push_unsubscribe(link, topic, ending, why.detail),
        }
    }

    fn push_unsubscribe(&self, link: &Link<'_>, topic: &TopicName, ending: Ending, reason: String) {
        let event = PushEvent::Unsubscribe(Unsubscribed {
            code: ending.push,
            reason,
        });
        let push = Reply::push(&self.settings.naming.channel(topic), event);
        link.handle().write(|wire| wire.reply(&push));
    }

    fn run_order_in_turn(&mut self, link: &mut Link<'_>, order: Arc<Order>, report: Report) {
        let naming = self.settings.naming;
        let concerns = |topic: &TopicName| match &*order {
            Order::Subscribe { channel, .. } | Order::Unsubscribe { channel } => {
                channel.is_empty() || *channel == naming.channel(topic)
            }
            Order::Refresh { .. } => false,
        };
        let waiting: usize = self.pending.iter().map(|one| 1 + one.waiters.len()).sum();
        if waiting >= MAX_WAITING {
            report.send(busy()).ok();
            return;
        }
        if let Some(pending) = self.pending.iter_mut().find(|one| concerns(&one.topic)) {
            // The client's commands wait too, or it could postpone the order with new subscribes.
            return link.spawn_exclusive(then(pending.finished(), |this, link, ()| {
                this.run_order_in_turn(link, order, report)
            }));
        }
        match &*order {
            Order::Subscribe {
                channel,
                options,
                since,
                expires_ms,
            } => {
                let plan =
                    |topic| Plan::server_side(link, topic, (**options).clone(), since.clone());
                match naming.topic(channel).and_then(plan) {
                    Ok(plan) => {
                        let plan = plan.ordered(link.edge().deps().clock.wall_ms(), *expires_ms);
                        self.subscribe_server_side(link, plan, report);
                    }
                    Err(why) => drop(report.send(why.into())),
                }
            }
            Order::Unsubscribe { .. } => {
                let topics = self.subscriptions.iter().map(|one| one.topic.clone());
                for topic in Vec::from_iter(topics.filter(concerns)) {
                    self.remove(link, &topic);
                    self.push_unsubscribe(
                        link,
                        &topic,
                        Ending::FINAL,
                        "server unsubscribe".to_owned(),
                    );
                }
            }
            Order::Refresh { expires_ms, info } => {
                if let Some(info) = info {
                    self.info = info.to_string().into();
                }
                if let Err(why) = self.refresh_by_order(link, *expires_ms) {
                    link.control().disconnect(why);
                }
            }
        }
    }

    fn subscribe_server_side(&mut self, link: &mut Link<'_>, plan: Plan, report: Report) {
        if self.subscription(&plan.topic).is_some() {
            return;
        }
        let (topic, channel) = (
            plan.topic.clone(),
            self.settings.naming.channel(&plan.topic),
        );
        let preparing = self.preparer(link).prepare(plan);
        let work = self.add_pending(topic, preparing, move |this, link, ready| {
            let begun = ready.and_then(|ready| {
                let push = Reply::push(&channel, PushEvent::Subscribe(ready.reply().into()));
                this.begin(link, ready, Some(&push))
            });
            if let Err(failure) = begun {
                report.send(failure).ok();
            }
        });
        link.spawn(work);
    }

    fn refresh_by_order(
        &mut self,
        link: &mut Link<'_>,
        expires_ms: Option<u64>,
    ) -> Result<(), Refusal> {
        let expiry = token::expiry(link.edge(), expires_ms)?;
        self.set_expiry(link, expires_ms)?;
        link.handle()
            .write(|wire| wire.reply(&Reply::push("", PushEvent::Refresh(expiry))));
        Ok(())
    }
}
