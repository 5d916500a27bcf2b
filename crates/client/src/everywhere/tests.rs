use fanfare_rpc::received::NodeOverview;
use fanfare_rpc::roster::SessionFilter;

use super::*;
use crate::endpoint::Endpoints;
use crate::testing::machine;

#[tokio::test(start_paused = true)]
async fn an_empty_subject_does_not_disconnect_every_session() {
    let admin = Admin::new(machine(), &Endpoints::default());
    let overview = Overview {
        nodes: vec![NodeOverview::default()],
        ..Overview::default()
    };
    let mut whom = SessionFilter::default();
    whom.topic = Some("news".parse().unwrap());
    whom.subject = Some(String::new());
    let everywhere = admin.everywhere(&overview, None).await;
    let response = everywhere.end(&Target::All(whom)).await;
    let Err(AdminError::Refused(error)) = &response[0].1 else {
        panic!("{response:?}")
    };
    assert_eq!(error.problem.code.known(), Some(Code::InvalidArgument));
}
