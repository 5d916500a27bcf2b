//! What was acked is there after a restart, with the same epochs and keys.

use anyhow::Result;
use fanfare_tests::cluster::Cluster;

use crate::support::publish_keyed;

#[test]
fn a_key_is_known_after_a_restart_and_takes_one_slot() -> Result<()> {
    Cluster::run(1, async |cluster| {
        let publish = |text| publish_keyed(&cluster.node(0).edge, "news", "k1", text);
        let first = publish("hi").await?.json()?;
        assert_eq!(first["duplicate"], false, "{first}");
        let second = publish("hi").await?.json()?;
        assert_eq!(
            (&second["duplicate"], &second["position"]),
            (&true.into(), &first["position"])
        );
        cluster.kill(0).await?;
        cluster.start_node(0).await?;
        let third = publish("hi").await?.json()?;
        assert_eq!(
            (&third["duplicate"], &third["position"]),
            (&true.into(), &first["position"])
        );
        let other = publish("something else").await?;
        assert_eq!(other.status, 422);
        assert_eq!(other.json()?["code"], "idempotency_mismatch");
        Ok(())
    })
}
