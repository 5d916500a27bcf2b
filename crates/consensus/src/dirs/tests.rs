use super::*;

#[test]
fn a_replicas_directory_names_its_group() {
    for group in [GroupId::Meta, GroupId::Shard(ShardId(12))] {
        let found = (group, ReplicaId(7));
        assert_eq!(
            parse(Path::new(&format!("/d/{}", name(group, ReplicaId(7))))),
            Some(found)
        );
    }
    for other_name in ["/d/shard-7", "/d/meta-x", "/d/other-1-2", "/d/lost+found"] {
        assert_eq!(parse(Path::new(other_name)), None, "{other_name}");
    }
}
