//! The admin client's method that reads the cluster's feature level.

use super::{Admin, explain_older_node};
use crate::server_error::AdminError;

impl Admin {
    /// Returns the cluster's feature level. A node of a release before level 11 fails with `unsupported`.
    pub async fn feature_level(&self) -> Result<u32, AdminError> {
        let call = self.call_with_retries(async |client| client.feature_level().await);
        call.await.map_err(explain_older_node)
    }
}
