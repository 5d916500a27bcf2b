//! The cluster's defaults as a layer of rules.

use fanfare_client::{Admin, AdminError, RuleLayer};

/// Returns the cluster's defaults as the layer of a rule table.
pub async fn current(admin: &Admin) -> Result<RuleLayer, AdminError> {
    match admin.defaults().await {
        Ok(rules) => Ok(without_class(rules.to_layer())),
        // Older releases lack this call, and have only the built-in defaults. Any other refusal
        // must fail, or a backup would silently lack the defaults.
        Err(AdminError::Refused(why)) if why.problem.code.as_str() == "unsupported" => {
            Ok(RuleLayer::default())
        }
        Err(error) => Err(error),
    }
}

pub(super) fn without_class(mut rules: RuleLayer) -> RuleLayer {
    rules.class = None;
    rules
}
