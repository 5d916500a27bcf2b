use super::*;

#[test]
fn a_file_has_rules_defaults_and_a_policy_with_any_line_ending() {
    let text = "create = 'explicit'\n[defaults]\nretain_count = 5_000\n\
                [[rule]]\npattern = 'chat.>'\nretain_age = '30 days'\nretain_bytes = '4 MiB'";
    for ending in ["\n", "\r\n", "\r"] {
        let file = RulesFile::parse(&text.replace('\n', ending)).unwrap();
        assert_eq!(file.create, Some(CreatePolicy::Explicit));
        assert_eq!(file.defaults.rules.retain_count, Some(5_000));
        let (pattern, section) = &file.rules[0];
        let shown = format!("{pattern}: {}", section.rules);
        assert_eq!(shown, "chat.>: retain-bytes 4194304, retain-age 30d");
        assert_eq!(section.line_of("retain_age"), 6);
    }
}

#[test]
fn a_mistake_is_reported_with_its_line_and_cause() {
    for (rest, line, cause) in [
        ("retain-age = '1d'", 3, "did you mean `retain_age`?"),
        ("retain_age = 30", 3, "with its unit"),
        ("retain_age = 30d", 3, "not valid TOML"),
        ("retain_age = “30d”", 3, "typographic quotes"),
        ("retain_age = '1M'", 3, "minutes or months"),
        ("value_age = '6M'", 3, "minutes or months"),
        ("retain_count = 10.000", 3, "whole number"),
        ("\nretain_count = 0", 4, "from 1 to"),
        ("class = 'disk'", 3, "\"durable\" or \"ephemeral\""),
        ("create = 'explicit'", 3, "above the first table"),
        ("[[rule]]\nslow_lag = 1", 3, "needs one pattern"),
        ("[[rule]]\npattern = 'a'", 4, "on line 2"),
        ("[[rule]]\npattern = 'a.>.b'", 4, "`a.>.b`"),
        ("[[rules]]", 3, "`rules` is not expected"),
        ("[defaults]\nretain_last = 1", 4, "only a `[[rule]]`"),
        ("[quota]", 3, "in double brackets"),
        ("[[quota]]\nrate = 1", 3, "needs one pattern"),
        ("[[quota]]\npattern = 't.*'", 4, "and then `>`"),
        ("[[quota]]\npattern = 't.>'\nbytes = 1", 5, "least 64 KiB"),
        ("[[quota]]\npattern = 't.>'\nrate = 0.5", 5, "whole number"),
        ("[[quota]]\npattern = 't.>'\nsize = 1", 5, "not a limit"),
        (
            "[[quota]]\npattern = 't.>'\n[[quota]]\npattern = 't.>'",
            6,
            "on line 4",
        ),
        (
            "[[quota]]\npattern = 't.>'\n[[quota]]\npattern = 't.*.>'",
            6,
            "overlaps `t.>`",
        ),
    ] {
        let found = RulesFile::parse(&format!("[[rule]]\npattern = 'a'\n{rest}")).unwrap_err();
        assert!(
            matches!(&found[..], [(at, why)] if *at == line && why.contains(cause)),
            "{rest}: {found:?}"
        );
    }
}
