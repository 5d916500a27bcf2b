//! Reads the key files of push providers, at startup and then every minute.

use std::path::Path;
use std::sync::Arc;

use fanfare_core::push::device::Provider;
use fanfare_host::{Clock, Disk, run_blocking};
use fanfare_outbound::push::{
    Account, ApnsAccount, FcmAccount, Hosts, Providers, SigningKey, WebAccount,
};
use tokio::sync::watch;

use super::reload::REREAD_INTERVAL;
use super::{InvalidKey, read_pem_file, read_text};
use crate::config::Push;
use crate::remarks::Remarks;

/// Verifies that a node could use the files of its push providers.
pub fn check_push_files(config: &Push, disk: &dyn Disk) -> Result<(), InvalidKey> {
    read_all(config, disk)
        .into_iter()
        .try_for_each(|(_, account)| account.map(drop))
}

/// Returns the setting and the account of each configured provider.
fn read_all(config: &Push, disk: &dyn Disk) -> Vec<(&'static str, Result<Account, InvalidKey>)> {
    let files = [
        (Provider::Web, "push.web.key_file", &config.web.key_file),
        (
            Provider::Fcm,
            "push.fcm.account_file",
            &config.fcm.account_file,
        ),
        (Provider::Apns, "push.apns.key_file", &config.apns.key_file),
    ];
    let named = files
        .into_iter()
        .filter(|(.., path)| !path.as_os_str().is_empty());
    Vec::from_iter(named.map(|(provider, key, path)| {
        let account = read(config, provider, path, disk);
        (
            key,
            account.map_err(|why| InvalidKey::in_file(key, path, why)),
        )
    }))
}

fn read(
    config: &Push,
    provider: Provider,
    path: &Path,
    disk: &dyn Disk,
) -> Result<Account, String> {
    let Push { web, fcm, apns, .. } = config.clone();
    Ok(match provider {
        Provider::Web => Account::Web(WebAccount {
            key: SigningKey::read(&read_pem_file(disk, path)?)?,
            contact: web.contact,
            hosts: Hosts::parse(&web.hosts)?,
        }),
        Provider::Fcm => Account::Fcm(FcmAccount::read(&read_text(disk, path)?, &fcm.url)?.into()),
        Provider::Apns => Account::Apns(ApnsAccount {
            key: SigningKey::read(&read_pem_file(disk, path)?)?,
            key_id: apns.key_id,
            team_id: apns.team_id,
            bundle_id: apns.bundle_id,
            url: apns.url,
        }),
    })
}

/// Keeps the providers' accounts equal to their files.
pub(crate) struct PushReloader {
    config: Push,
    disk: Arc<dyn Disk>,
    providers: Arc<Providers>,
}

impl PushReloader {
    /// Installs the accounts. Returns `None` if no provider is configured.
    pub(crate) async fn load(
        config: &Push,
        disk: &Arc<dyn Disk>,
        providers: &Arc<Providers>,
    ) -> anyhow::Result<Option<Self>> {
        let (settings, files) = (config.clone(), Arc::clone(disk));
        for (_, account) in run_blocking(&**disk, move || read_all(&settings, &*files)).await? {
            providers.install(account?);
        }
        Ok((!providers.is_empty()).then(|| Self {
            config: config.clone(),
            disk: Arc::clone(disk),
            providers: Arc::clone(providers),
        }))
    }

    /// Rereads the files periodically, and whenever `reload` changes.
    pub(crate) async fn run(
        self,
        clock: Arc<dyn Clock>,
        remarks: Remarks,
        mut reload: watch::Receiver<()>,
    ) {
        loop {
            tokio::select! { biased;
                Ok(()) = reload.changed() => {}
                () = clock.sleep(REREAD_INTERVAL) => {}
            }
            let (config, disk) = (self.config.clone(), Arc::clone(&self.disk));
            let found = run_blocking(&*self.disk, move || read_all(&config, &*disk)).await;
            for (key, account) in found.unwrap_or_default() {
                let changed = account.map(|account| self.providers.install(account));
                if changed == Ok(true) {
                    tracing::info!(key, "a new push key is in use");
                }
                let remark = changed
                    .err()
                    .map(|why| format!("the previous push key stays in use: {why}"));
                if remarks.set(key, remark.clone())
                    && let Some(remark) = remark
                {
                    tracing::warn!("{remark}");
                }
            }
        }
    }
}
