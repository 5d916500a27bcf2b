//! Exempts the holders of API keys from the limits per address.

use super::token::{key_digest, looks_like_key};
use super::{Access, Client};

impl Access {
    /// Frees a client from the limits per address if its credential is a valid API key. A backend often
    /// shares its address, and `edge.per_key` limits it instead.
    ///
    /// This runs before the request is counted. It therefore costs at most one short hash and a lookup,
    /// and never verifies a token.
    pub fn exempt_api_key(&self, client: Client, credential: &str) -> Client {
        if client.exclusive_address().is_none() || !looks_like_key(credential) {
            return client;
        }
        let is_valid = key_digest(credential).is_some_and(|digest| {
            let view = self.view.borrow();
            let key = view.credentials.keys.get(&digest);
            key.is_some_and(|key| !key.is_over(self.clock.wall_ms()))
        });
        if !is_valid {
            return client;
        }
        let agent = client.agent.as_deref().map(str::as_bytes);
        Client::new(client.address, true, agent)
    }
}
