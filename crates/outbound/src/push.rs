//! Hands notifications to Web Push services, FCM and APNs, and classifies their responses.

mod apns;
mod encryption;
mod fcm;
mod hosts;
mod key;
mod oauth;
mod payload;
mod token;
mod web;

use std::collections::BTreeMap;
use std::sync::Arc;

use aws_lc_rs::digest;
use fanfare_core::outbound::{PushRequest, SendResult};
use fanfare_core::push::device::{Provider, PushAddress};
use parking_lot::RwLock;

use crate::client::Network;
pub use apns::ApnsAccount;
pub use fcm::FcmAccount;
pub use hosts::Hosts;
pub use key::SigningKey;
pub use web::WebAccount;

/// The key and the settings for one provider.
pub enum Account {
    Web(WebAccount),
    Fcm(Box<FcmAccount>),
    Apns(ApnsAccount),
}

/// The providers that a node has accounts for.
pub struct Providers {
    network: Arc<Network>,
    installed: RwLock<Installed>,
}

#[derive(Default)]
struct Installed {
    web: Option<Arc<web::WebPush>>,
    fcm: Option<Arc<fcm::Fcm>>,
    apns: Option<Arc<apns::Apns>>,
    /// The public key and the settings of each account, however its file was formatted.
    identities: BTreeMap<Provider, String>,
    fingerprint: u32,
}

impl Providers {
    pub fn new(network: Arc<Network>) -> Self {
        let installed = RwLock::default();
        Self { network, installed }
    }

    /// Uses an account from now on, with new tokens and connections. Returns false, and keeps the
    /// old ones, if it has not changed.
    pub fn install(&self, account: Account) -> bool {
        let (provider, identity) = match &account {
            Account::Web(web) => (Provider::Web, web.identity()),
            Account::Fcm(fcm) => (Provider::Fcm, fcm.identity()),
            Account::Apns(apns) => (Provider::Apns, apns.identity()),
        };
        let (mut all, network) = (self.installed.write(), &self.network);
        if all.identities.get(&provider) == Some(&identity) {
            return false;
        }
        match account {
            Account::Web(web) => all.web = Some(Arc::new(web::WebPush::new(web, network))),
            Account::Fcm(fcm) => all.fcm = Some(Arc::new(fcm::Fcm::new(*fcm, network))),
            Account::Apns(apns) => all.apns = Some(Arc::new(apns::Apns::new(apns, network))),
        }
        all.identities.insert(provider, identity);
        let hash = digest::digest(&digest::SHA256, format!("{:?}", all.identities).as_bytes());
        all.fingerprint = u32::from_be_bytes(std::array::from_fn(|at| hash.as_ref()[at])).max(1);
        true
    }

    /// Returns a value that is equal on nodes with the same accounts, or 0 without any.
    pub fn fingerprint(&self) -> u32 {
        self.installed.read().fingerprint
    }

    pub fn has(&self, provider: Provider) -> bool {
        self.installed.read().identities.contains_key(&provider)
    }

    pub fn is_empty(&self) -> bool {
        self.installed.read().identities.is_empty()
    }

    /// Returns the public key with which browsers subscribe, as base64url.
    pub fn web_key(&self) -> Option<String> {
        let web = self.installed.read().web.clone()?;
        Some(web.account.key.public.clone())
    }

    /// Checks an address for registration, without resolving its host. The error is for the client.
    pub fn check(&self, address: &PushAddress) -> Result<(), &'static str> {
        address.check()?;
        let web = self.installed.read().web.clone();
        match (address, web) {
            (PushAddress::Web(address), Some(web)) => web.check(address),
            _ if self.has(address.provider()) => Ok(()),
            _ => Err("this push provider is not configured"),
        }
    }

    /// Makes one attempt, and a second one only with a new token or a new connection.
    pub async fn send(&self, request: &PushRequest) -> SendResult {
        let unconfigured = || SendResult::Retry {
            error: format!(
                "`push.{}` is not configured on the node that leads the topic's shard",
                request.address.provider().as_str()
            ),
            after: None,
        };
        self.dispatch(request).await.unwrap_or_else(unconfigured)
    }

    async fn dispatch(&self, request: &PushRequest) -> Option<SendResult> {
        let web = || self.installed.read().web.clone();
        let fcm = || self.installed.read().fcm.clone();
        let apns = || self.installed.read().apns.clone();
        let sent = match &request.address {
            PushAddress::Web(address) => web()?.send(address, request).await,
            PushAddress::FcmToken(token) => fcm()?.send(("token", token), request).await,
            PushAddress::FcmInstallation(id) => fcm()?.send(("fid", id), request).await,
            PushAddress::Apns(token) => apns()?.send(token, request).await,
        };
        Some(sent.err().unwrap_or(SendResult::Accepted))
    }
}

/// The result of an attempt, in a form that `?` works with.
type Sent = Result<(), SendResult>;

fn rejected(why: &str) -> SendResult {
    SendResult::Rejected(why.to_owned())
}

#[cfg(test)]
mod tests;
