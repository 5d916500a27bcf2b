//! Fills in the patterns of `auth.user`, which are the grants of a token that lists none.

use fanfare_core::grant::Grants;
use fanfare_core::name::{TopicPattern, escape_segment};
use serde_json::{Map, Value};

use super::BadToken;

/// The placeholder for the token's subject.
const SUBJECT: &str = "{sub}";
/// The placeholder for the value of [`Templates::tenant_claim`].
const TENANT: &str = "{tenant}";

/// Patterns of topics in which `{sub}` and `{tenant}` stand for claims of a token.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Templates {
    pub subscribe: Vec<String>,
    pub publish: Vec<String>,
    pub history: Vec<String>,
    pub presence: Vec<String>,
    pub delete: Vec<String>,
    /// The name of a claim, or a JSON pointer if it begins with `/`. Without one, `{tenant}` is
    /// plain text.
    pub tenant_claim: Option<String>,
}

impl Templates {
    /// Returns the grants of a subject whose token has these claims.
    pub(crate) fn of(
        &self,
        subject: &str,
        claims: &Map<String, Value>,
    ) -> Result<Grants, BadToken> {
        let subject = escape_segment(subject);
        let tenant = match &self.tenant_claim {
            Some(name) => tenant_id(claims, name).map(|id| escape_segment(&id)),
            None => Some(TENANT.to_owned()),
        };
        let fill_all = |templates: &[String]| -> Result<Vec<TopicPattern>, BadToken> {
            let usable = templates
                .iter()
                .filter(|template| tenant.is_some() || !template.contains(TENANT));
            let tenant = tenant.as_deref().unwrap_or_default();
            usable
                .map(|template| self.fill(template, &subject, tenant))
                .collect()
        };
        Ok(Grants {
            subscribe: fill_all(&self.subscribe)?,
            publish: fill_all(&self.publish)?,
            history: fill_all(&self.history)?,
            presence: fill_all(&self.presence)?,
            delete: fill_all(&self.delete)?,
            ..Grants::default()
        })
    }

    fn fill(&self, template: &str, subject: &str, tenant: &str) -> Result<TopicPattern, BadToken> {
        // A value may itself look like a placeholder, so none is searched again.
        let parts = template.split(SUBJECT);
        let filled = Vec::from_iter(parts.map(|part| part.replace(TENANT, tenant))).join(subject);
        let why = match filled.parse::<TopicPattern>() {
            Ok(_) if filled.starts_with('$') && !template.starts_with('$') => {
                "topics that begin with `$` are reserved for the system".to_owned()
            }
            Ok(pattern) => return Ok(pattern),
            Err(why) => why.to_string(),
        };
        let claims = match &self.tenant_claim {
            Some(name) if template.contains(TENANT) => format!("`sub` with `{name}`"),
            Some(_) | None => "`sub`".to_owned(),
        };
        Err(BadToken::Claims(format!(
            "{claims} does not result in a valid topic for `auth.user`: {why}"
        )))
    }
}

/// Returns true if `text` is a valid topic pattern once its placeholders are replaced.
pub fn is_template(text: &str) -> bool {
    text.replace(SUBJECT, "x").parse::<TopicPattern>().is_ok()
}

/// Returns the integer or the text of the claim `name`, unless that is empty or of another type.
fn tenant_id(claims: &Map<String, Value>, name: &str) -> Option<String> {
    let mut path = path_of(name).into_iter();
    let top = claims.get(&path.next()?)?;
    let found = path.try_fold(top, |value, key| match value.as_array() {
        Some(items) => items.get(key.parse::<usize>().ok()?),
        None => value.get(&key),
    })?;
    if found.is_i64() || found.is_u64() {
        return Some(found.to_string());
    }
    let text = found.as_str().filter(|text| !text.is_empty());
    text.map(str::to_owned)
}

/// Returns claims in which `name`, a [`Templates::tenant_claim`], has the value `id`.
pub fn tenant_claims(name: &str, id: &str) -> Map<String, Value> {
    let mut claims = Map::new();
    for key in path_of(name).into_iter().rev() {
        let value = if claims.is_empty() {
            Value::from(id)
        } else {
            Value::Object(claims)
        };
        claims = Map::from_iter([(key, value)]);
    }
    claims
}

/// Returns the keys that lead to a claim. Dots and slashes are common in the names of claims, so
/// only a JSON pointer (RFC 6901) has several.
fn path_of(name: &str) -> Vec<String> {
    let Some(pointer) = name.strip_prefix('/') else {
        return vec![name.to_owned()];
    };
    let keys = pointer.split('/');
    keys.map(|key| key.replace("~1", "/").replace("~0", "~"))
        .collect()
}

#[cfg(test)]
mod tests;
