//! HTML fragments as htmx uses them (protocol section 7).

use anyhow::Result;
use fanfare_tests::cluster::Cluster;
use fanfare_tests::wire::http;
use http::get;

use crate::support::contains;

/// The `hx-get` of the poller in a page, its entities decoded.
fn poller(html: &str) -> Option<String> {
    let after = html.split("class=\"fanfare-poller\" hx-get=\"").nth(1)?;
    Some(after.split('"').next()?.replace("&amp;", "&"))
}

#[test]
fn a_page_that_polls_every_five_seconds_works_as_it_stands() -> Result<()> {
    Cluster::run(1, async |cluster| {
        let edge = &cluster.node(0).edge;
        http::publish(edge, "news", "2 < 3 & \"so on\"").await?;
        let view = get(edge, "/v1/poll?topic=news&format=html").await?;
        assert_eq!(view.status, 200);
        assert!(view.header("content-type").starts_with("text/html"));
        assert_eq!(
            view.header("content-security-policy"),
            "default-src 'none'; sandbox"
        );
        let text = view.text();
        contains(
            &text,
            &["<article class=\"fanfare-message\" data-topic=\"news\""],
        )?;
        contains(&text, &["<p>2 &lt; 3 &amp; &quot;so on&quot;</p>"])?;
        assert!(poller(&text).is_none(), "a view has no poller");
        Ok(())
    })
}

#[test]
fn a_polling_element_is_replaced_with_a_cursor_and_then_not_swapped() -> Result<()> {
    Cluster::run(1, async |cluster| {
        let edge = &cluster.node(0).edge;
        cluster.publish(0, "news", 1..=2).await?;
        let first = get(edge, "/v1/poll?topic=news&format=html&follow=5")
            .await?
            .text();
        contains(&first, &["hx-trigger=\"every 5s\" hx-swap=\"outerHTML\""])?;
        let next = poller(&first).expect("a poller");
        assert_eq!(get(edge, &next).await?.status, 204);
        cluster.publish(0, "news", 3..=3).await?;
        let news = get(edge, &next).await?;
        assert_eq!(news.status, 200);
        assert!(news.text().contains("<p>3</p>") && !news.text().contains("<p>2</p>"));
        assert!(poller(&news.text()).is_some_and(|url| url != next));
        Ok(())
    })
}

#[test]
fn a_permanent_refusal_ends_polling() -> Result<()> {
    Cluster::run(1, async |cluster| {
        let edge = &cluster.node(0).edge;
        let path = "/v1/poll?topic=news&format=html&follow=5&cursor=AQHOpqnA";
        let response = get(edge, path).await?;
        assert_eq!(response.status, 200, "htmx swaps only successful responses");
        let text = response.text();
        contains(
            &text,
            &["<aside class=\"fanfare-error\" data-code=\"bad_cursor\""],
        )?;
        assert!(poller(&text).is_none());
        let plain = get(edge, "/v1/poll?topic=news&format=html&cursor=AQHOpqnA").await?;
        assert_eq!(plain.status, 400);
        assert!(plain.text().contains("data-code=\"bad_cursor\""));
        Ok(())
    })
}
