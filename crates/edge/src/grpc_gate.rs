//! Whether a gRPC caller may use a service at all, whatever its request says.

use fanfare_core::code::Code;
use fanfare_core::receipt::Refusal;
use fanfare_rpc::public::{Caller, Purpose};

use crate::grpc_publish::known;
use crate::state::EdgeState;

pub(crate) fn check(state: &EdgeState, caller: &Caller, purpose: Purpose) -> Result<(), Refusal> {
    let rights = known(state, caller)?.rights;
    match purpose {
        Purpose::Administer => rights.check_admin(),
        Purpose::Publish => rights.check_publisher(),
        Purpose::Read if rights.subject.is_none() && rights.grants.is_nothing() => {
            let detail = "a credential is required to read topics";
            Err(Refusal::new(Code::Unauthenticated, detail))
        }
        Purpose::Read => Ok(()),
    }
}
