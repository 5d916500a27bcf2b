//! Escapes arbitrary text, such as a user's id, for use in a topic name.

use std::fmt::Display;

use fanfare_types::name::escape_segment;

use crate::error::Error;

/// Escapes an id so that it is exactly one segment of a topic, the same way that nodes fill in `{sub}`. Without this,
/// the pattern `user.anna@example.com.>` would also match the topics of `anna@example.com.au`. An empty id is an error.
///
/// ```
/// let inbox = format!("user.{}.inbox", fanfare_client::segment("anna@example.com")?);
/// assert_eq!(inbox, "user.anna@example%2Ecom.inbox");
/// assert_eq!(fanfare_client::segment("Jürgen *>%")?, "J%C3%BCrgen%20%2A%3E%25");
/// assert!(fanfare_client::segment("").is_err());
/// # Ok::<(), fanfare_client::Error>(())
/// ```
pub fn segment(id: impl Display) -> Result<String, Error> {
    let id = id.to_string();
    if id.is_empty() {
        return Err(Error::invalid("id", "must not be empty"));
    }
    Ok(escape_segment(&id))
}
