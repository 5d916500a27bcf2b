//! Repeats logouts and other removals of push registrations. Each shard compares the time of a
//! registration as it removes it, so a device that registers meanwhile stays.

use fanfare_client::{DeviceQuery, TenantName};
use fanfare_server::audit::DeviceRemoval;

use super::{Changes, Replay, counted, parse};
use crate::failure::Failure;

impl Replay<'_> {
    pub(super) async fn remove_devices(
        &self,
        removal: &DeviceRemoval,
        at_ms: u64,
    ) -> Result<Changes, Failure> {
        self.target
            .missing
            .require_none("push registrations may be left")?;
        let mut query = DeviceQuery::default();
        (query.subject, query.device) = (removal.subject.clone(), removal.device.clone());
        query.topics = removal
            .topics
            .iter()
            .map(|text| parse(text))
            .collect::<Result<_, _>>()?;
        query.before_ms = Some(removal.before_ms.map_or(at_ms, |ms| ms.min(at_ms)));
        query.page_token.clone_from(&removal.after);
        // IDs have a fixed length, so their texts sort as they do.
        let is_in_range = |id: &String| removal.through.as_ref().is_none_or(|last| id <= last);
        let mut removed = 0;
        loop {
            let page = self
                .client
                .call(async |admin| admin.find_devices(&query).await)
                .await?;
            // A page can end elsewhere when it is removed, so each device is named.
            let found = Vec::from_iter(page.devices.iter().filter(|row| is_in_range(&row.id)));
            for rows in found.chunks(super::CONCURRENT_STEPS) {
                let removals = rows.iter().map(|row| {
                    let mut one = query.clone();
                    (one.device, one.page_token) = (Some(row.id.clone()), None);
                    self.change(async move |admin| admin.remove_devices(&one).await)
                });
                futures_util::future::try_join_all(removals).await?;
            }
            removed += found.len() as u64;
            query.page_token = page.next_page_token.filter(is_in_range);
            if query.page_token.is_none() {
                return Ok(counted(removed, "push registration"));
            }
        }
    }

    /// Takes the topics of a pattern from all devices.
    pub(super) async fn unfollow(&self, pattern: &str, at_ms: u64) -> Result<Changes, Failure> {
        // No device follows a system topic.
        if pattern.starts_with('$') {
            return Ok(Changes::new());
        }
        let removal = DeviceRemoval {
            topics: vec![pattern.to_owned()],
            ..DeviceRemoval::default()
        };
        self.remove_devices(&removal, at_ms).await
    }

    pub(super) async fn revoke_devices(
        &self,
        subject: &str,
        topics: &[String],
        at_ms: u64,
    ) -> Result<Changes, Failure> {
        if let Some(tenant) = TenantName::from_subject(subject) {
            return self.unfollow(tenant.topics().as_str(), at_ms).await;
        }
        let mut removal = DeviceRemoval {
            subject: Some(subject.to_owned()),
            ..DeviceRemoval::default()
        };
        if topics.is_empty() {
            return self.remove_devices(&removal, at_ms).await;
        }
        let mut changes = Changes::new();
        for topics in topics.chunks(fanfare_core::push::device::Device::MAX_TOPICS) {
            removal.topics = topics.to_vec();
            changes.extend(self.remove_devices(&removal, at_ms).await?);
        }
        Ok(changes)
    }

    pub(super) async fn log_out(
        &self,
        device: &str,
        subject: &str,
        kept: &[String],
        at_ms: u64,
    ) -> Result<Changes, Failure> {
        self.target
            .missing
            .require_none("push registrations may be left")?;
        let mut query = DeviceQuery::default();
        (query.device, query.before_ms) = (Some(device.to_owned()), Some(at_ms));
        let page = self
            .client
            .call(async |admin| admin.find_devices(&query).await)
            .await?;
        let mut removed = 0;
        for row in page.devices {
            let names = row.topics.iter().map(|topic| topic.as_str());
            let lost =
                names.filter(|name| row.subject != subject || !kept.iter().any(|one| one == name));
            query.topics = lost.map(parse).collect::<Result<_, _>>()?;
            query.subject = Some(row.subject);
            // Without patterns, the query would select all topics.
            if !query.topics.is_empty() {
                self.change(async |admin| admin.remove_devices(&query).await)
                    .await?;
            }
            removed += query.topics.len() as u64;
        }
        Ok(counted(removed, "topic"))
    }
}
