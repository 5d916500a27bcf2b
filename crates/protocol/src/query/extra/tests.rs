use super::*;

#[test]
fn parameters_added_by_libraries_and_trackers_are_recognized() {
    for pair in [
        "_=1734637414000",
        "_t=1734637414000",
        "_dc=1734637414000",
        "__cf_chl_tk=abc.def",
        "_gl=1*abc",
        "utm_source=mail",
        "fbclid=IwAR0",
        "gclid=x",
        "msclkid=x",
        "gbraid=x",
        "srsltid=x",
        "ngsw-bypass",
        "ngsw-bypass=true",
        "org.htmx.cache-buster=form",
        "dojo.preventCache=1734637414000",
        "nocache=0.123",
        "cacheBuster=xk3j",
        "evs_buffer_size_limit=262144",
        "evs_preamble=2056",
        "r=5347023947",
        "t=1734637414000",
        "v=1.2.3",
        "cb=0.8234",
        "1734637414000",
    ] {
        let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
        assert!(is_extra(name, value), "{pair}");
    }
}

#[test]
fn a_misspelled_parameter_is_not_ignored() {
    for pair in [
        "topc=news",
        "t=news",
        "ts=7-42",
        "form=earliest",
        "since=1734637414",
        "limt=100",
        "offset=42",
        "key=1734637414000",
        "v=",
        "r=a",
        "=1",
        "colour=red",
        "lastEventId=C42",
    ] {
        let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
        assert!(!is_extra(name, value), "{pair}");
    }
}

#[test]
fn the_last_event_id_has_many_spellings() {
    for name in [
        "lastEventId",
        "lastEventID",
        "Last-Event-ID",
        "last_event_id",
        "evs_last_event_id",
    ] {
        assert!(is_last_event_id(name), "{name}");
    }
    for name in ["lastEvent", "eventId", "id", "last-event-ids"] {
        assert!(!is_last_event_id(name), "{name}");
    }
}
