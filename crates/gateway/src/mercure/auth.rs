//! Finds and verifies the token of a request.

use fanfare_core::code::Code;
use fanfare_core::credential::check_subject;
use fanfare_core::receipt::Refusal;
use fanfare_edge::auth::Principal;
use fanfare_edge::token::{self, BadToken, Signed};
use fanfare_protocol::header::{bearer, cookie};
use fanfare_protocol::secret::Secret;
use http::HeaderValue;
use http::header::{COOKIE, ORIGIN, REFERER};
use url::Url;

use super::TRANSPORT;
use super::claims::{Action, Scope};
use super::errors::Failure;
use super::form::fields;
use super::hub::Hub;
use crate::call::Call;
use crate::dialect::respell_claim;

pub(super) fn authenticate(
    hub: &Hub,
    call: &Call,
    action: Action,
) -> Result<(Principal, Scope), Failure> {
    let (role, name) = match action {
        Action::Publish => (&hub.publishers, "publisher"),
        Action::Subscribe => (&hub.subscribers, "subscriber"),
    };
    let token = find_token(hub, call, action)?;
    let mut signed = token::verify(token.expose(), &role.secret.keys()).map_err(|bad| {
        if !matches!(bad, BadToken::Unsigned(_) | BadToken::UnknownKey { .. }) {
            return bad.into();
        }
        let why = format!("the token is not a JWT that `mercure.{name}_secret` or `mercure.{name}_key_file` verifies");
        Refusal::new(Code::Unauthenticated, why)
    })?;
    // Without these, the token would never expire, or escape a revocation.
    for claim in ["exp", "nbf", "iat", "sub"] {
        respell_claim(&mut signed.claims, claim);
    }
    let (subject, access) = (subject_of(&signed), call.edge().access());
    let verified = access.validity(&signed).and_then(|validity| {
        let (grants, client) = (hub.log.grants.clone(), call.client.clone());
        let principal = access.principal(subject.as_deref(), grants, validity, client)?;
        let scope = Scope::read(
            &signed.header,
            &signed.claims,
            action,
            &hub.config,
            &role.patterns,
        )?;
        Ok((principal, scope))
    });
    if let (Some(subject), Err(why)) = (&subject, &verified) {
        call.edge()
            .trace_subject(subject, &call.client, TRANSPORT, why);
    }
    Ok(verified?)
}

/// No right depends on `sub`, so one that fanfare cannot use as a subject is ignored.
fn subject_of(token: &Signed) -> Option<String> {
    let sub = token.claims.get("sub")?;
    let text = sub.as_str().map(str::to_owned);
    let text = text.or_else(|| sub.as_number().map(ToString::to_string))?;
    check_subject(&text).is_ok().then_some(text)
}

/// Returns the token in `Authorization`, which is how backends send theirs.
pub(super) fn header_token(call: &Call) -> Result<Option<Secret>, Failure> {
    let header = call
        .single_header("Authorization")
        .map_err(Failure::SeveralTokens)?;
    Ok(header.map(bearer).transpose()?.flatten())
}

fn find_token(hub: &Hub, call: &Call, action: Action) -> Result<Secret, Failure> {
    if let Some(token) = header_token(call)? {
        return Ok(token);
    }
    let mut parameter = None;
    for field in fields(call.query().as_bytes()).filter(|field| field.name == "authorization") {
        field.store(&mut parameter)?;
    }
    if let Some(token) = parameter {
        return Ok(Secret::new(&*token));
    }
    let cookies = Vec::from_iter(
        call.headers
            .get_all(COOKIE)
            .iter()
            .map(HeaderValue::as_bytes),
    );
    let token = cookie(&cookies, &hub.config.cookie_names()).ok_or(Failure::NoToken(
        "send a token in `Authorization: Bearer`, the parameter `authorization` or the cookie",
    ))?;
    let is_trusted = match action {
        Action::Subscribe => call.context.origin.trusted(&call.headers),
        Action::Publish => call.trusts_page(&publishing_page(hub, call)?),
    };
    if !is_trusted {
        return Err(Failure::NoToken(
            "a cookie counts only for pages that `edge.allowed_origins` lists by name",
        ));
    }
    Ok(token)
}

/// Returns the origin of a page that may publish with its cookie. Any site can make a browser post
/// a form with that cookie, so a request that does not name its page is refused.
fn publishing_page(hub: &Hub, call: &Call) -> Result<String, Failure> {
    let page = if call.headers.contains_key(ORIGIN) {
        call.header(&ORIGIN).map(str::to_owned)
    } else {
        let referer = call.header(&REFERER).and_then(|text| Url::parse(text).ok());
        referer.map(|url| url.origin().ascii_serialization())
    };
    page.filter(|page| hub.publish_origins.contains(page))
        .ok_or(Failure::NoToken(
            "a cookie publishes only if `Origin`, or else `Referer`, is in `mercure.publish_origins`",
        ))
}
