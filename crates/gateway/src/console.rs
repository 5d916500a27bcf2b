//! The permissions of requests that the operator's console passes to the router.

use fanfare_core::grant::Grants;
use fanfare_core::name::TopicPattern;
use fanfare_core::receipt::Refusal;
use fanfare_edge::Edge;
use fanfare_edge::auth::Principal;

/// A request extension that marks a request of the console. Clients cannot set it.
#[derive(Clone, Copy, Debug)]
pub struct ConsoleRequest;

impl ConsoleRequest {
    /// Requires `admin`, and then allows polling, publishing and presence on every topic. An
    /// administrator could also get these permissions by creating an API key.
    pub(crate) fn authorize(
        self,
        edge: &Edge,
        mut principal: Principal,
    ) -> Result<Principal, Refusal> {
        edge.access().check_admin(&principal)?;
        let all: TopicPattern = ">".parse().expect("`>` is a valid pattern");
        principal.rights = principal.rights.and(&Grants {
            history: vec![all.clone()],
            publish: vec![all.clone()],
            presence: vec![all],
            ..Grants::default()
        });
        Ok(principal)
    }
}

#[cfg(test)]
mod tests;
