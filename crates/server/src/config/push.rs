//! The `push` section: the accounts with which notifications reach closed apps.

use std::path::PathBuf;

use fanfare_broker::BrokerOptions;
use fanfare_outbound::client::Target;
use fanfare_outbound::push::Hosts;
use serde::{Deserialize, Serialize};

use super::size;

/// Push notifications. A provider is enabled by naming its file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Push {
    /// Bytes of memory for the devices in this node's replicas. The default is lowered to fit
    /// the memory limit.
    #[serde(with = "size")]
    pub bytes: u64,
    /// The part of `bytes` that the devices of one subject may use.
    #[serde(with = "size")]
    pub subject_bytes: u64,
    pub web: WebPush,
    pub fcm: Fcm,
    pub apns: Apns,
}

/// Push to browsers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct WebPush {
    /// The private VAPID key, as PEM or base64url.
    pub key_file: PathBuf,
    /// A `mailto:` or `https:` URL at which push services can reach the operator.
    pub contact: String,
    /// The hosts at which endpoints may be.
    pub hosts: Vec<String>,
}

/// Firebase Cloud Messaging.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Fcm {
    /// The JSON key file of a service account.
    pub account_file: PathBuf,
    pub url: String,
}

/// The Apple Push Notification service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Apns {
    /// The `.p8` file from Apple.
    pub key_file: PathBuf,
    pub key_id: String,
    pub team_id: String,
    pub bundle_id: String,
    pub url: String,
}

impl Default for Push {
    fn default() -> Self {
        Self {
            bytes: BrokerOptions::default().push_bytes,
            subject_bytes: BrokerOptions::default().push_subject_bytes,
            web: WebPush::default(),
            fcm: Fcm::default(),
            apns: Apns::default(),
        }
    }
}

impl Default for WebPush {
    fn default() -> Self {
        Self {
            key_file: PathBuf::new(),
            contact: String::new(),
            hosts: Hosts::DEFAULT.map(str::to_owned).into(),
        }
    }
}

impl Default for Fcm {
    fn default() -> Self {
        Self {
            account_file: PathBuf::new(),
            url: "https://fcm.googleapis.com".to_owned(),
        }
    }
}

impl Default for Apns {
    fn default() -> Self {
        Self {
            key_file: PathBuf::new(),
            key_id: String::new(),
            team_id: String::new(),
            bundle_id: String::new(),
            url: "https://api.push.apple.com".to_owned(),
        }
    }
}

impl Push {
    /// Removes the newline that a value from a Kubernetes Secret often has, and final slashes.
    pub(super) fn trim(&mut self) {
        let Self { web, fcm, apns, .. } = self;
        for text in [
            &mut web.contact,
            &mut apns.key_id,
            &mut apns.team_id,
            &mut apns.bundle_id,
        ] {
            *text = text.trim().to_owned();
        }
        for url in [&mut fcm.url, &mut apns.url] {
            *url = url.trim().trim_end_matches('/').to_owned();
        }
    }

    /// Calls `report` with the key and the description of each problem. It reads no files.
    pub(super) fn check(&self, report: &mut dyn FnMut(&str, &str)) {
        self.web.check(report);
        self.apns.check(report);
        for (key, url) in [
            ("push.fcm.url", &self.fcm.url),
            ("push.apns.url", &self.apns.url),
        ] {
            if Target::parse(url).is_err() || url.contains(['?', '#']) {
                report(
                    key,
                    "must be a URL such as https://HOST[:PORT], without a user name or a query",
                );
            }
        }
    }
}

impl WebPush {
    /// Returns a warning if Apple would refuse the contact, which other push services accept.
    pub(super) fn contact_warning(&self) -> Option<String> {
        let host = match self.contact.strip_prefix("mailto:") {
            Some(address) => address.rsplit('@').next()?,
            None => self.contact.strip_prefix("https://")?,
        };
        let host = host
            .split(['/', ':', '?', '#'])
            .next()?
            .to_ascii_lowercase();
        let is_local = (host.trim_end_matches('.').rsplit_once('.'))
            .is_none_or(|(_, suffix)| ["localhost", "local"].contains(&suffix));
        is_local.then(|| {
            "`push.web.contact` has no public domain, so Apple will refuse every notification for Safari \
             with `403 BadJwtToken`: use an address such as mailto:ops@shop.example"
                .to_owned()
        })
    }

    fn check(&self, report: &mut dyn FnMut(&str, &str)) {
        let is_enabled = !self.key_file.as_os_str().is_empty();
        if (is_enabled || !self.contact.is_empty()) && !is_contact(&self.contact) {
            let what = "Web Push needs a URL at which push services can reach you, such as \
                        mailto:ops@shop.example or https://shop.example";
            report("push.web.contact", what);
        }
        if is_enabled && self.hosts.is_empty() {
            report(
                "push.web.hosts",
                "is empty, so no browser could register: remove it to get the default",
            );
        }
        if let Err(what) = Hosts::parse(&self.hosts) {
            report("push.web.hosts", &what);
        }
    }
}

fn is_contact(text: &str) -> bool {
    match text.strip_prefix("mailto:") {
        Some(address) => {
            address.trim_matches('@').contains('@') && !address.contains([' ', '<', '>'])
        }
        None => text.starts_with("https://") && Target::parse(text).is_ok(),
    }
}

impl Apns {
    fn check(&self, report: &mut dyn FnMut(&str, &str)) {
        let ids = [
            (
                "push.apns.key_id",
                &self.key_id,
                "the ID of the key, such as ABC123DEFG",
            ),
            (
                "push.apns.team_id",
                &self.team_id,
                "the ID of your team, such as DEF123GHIJ",
            ),
            (
                "push.apns.bundle_id",
                &self.bundle_id,
                "the ID of the app, such as com.example.shop",
            ),
        ];
        if self.key_file.as_os_str().is_empty() {
            if ids.iter().all(|(_, id, _)| id.is_empty()) {
                return;
            }
            report("push.apns.key_file", "APNs needs the .p8 file from Apple");
        }
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
        for (key, id, what) in ids {
            if id.is_empty() || !id.bytes().all(is_allowed) {
                report(key, &format!("APNs needs {what}"));
            }
        }
    }
}

#[test]
fn a_contact_without_a_public_domain_is_valid_but_causes_a_warning() {
    for (contact, warns) in [
        ("mailto:ops@localhost", true),
        ("mailto:first.last@LOCALHOST?subject=a.b", true),
        ("mailto:ops@build.local", true),
        ("https://localhost:8443/a.html", true),
        ("mailto:ops@shop.example", false),
        ("https://localhost.shop.example/", false),
        ("", false),
    ] {
        let web = WebPush {
            contact: contact.to_owned(),
            ..WebPush::default()
        };
        web.check(&mut |key, what| panic!("{contact}: {key}: {what}"));
        assert_eq!(web.contact_warning().is_some(), warns, "{contact}");
    }
}
