use serde_json::json;

use super::*;

#[test]
fn an_id_is_a_number_only_if_a_client_would_write_it_the_same_way() {
    for number in [0, 2, -7, (1_i64 << 53) - 1] {
        let id = number.to_string();
        assert_eq!(json!(IdFormat::Numeric.apply(&id)), json!(number));
        assert_eq!(json!(IdFormat::Text.apply(&id)), json!(id));
    }
    for id in ["007", "+2", "-0", "1.5", "1e3", "9007199254740992", "anna"] {
        assert_eq!(json!(IdFormat::Numeric.apply(id)), json!(id));
    }
}
