use super::*;

#[test]
fn the_loads_of_an_optimized_build_are_valid_commands() {
    let script = include_str!("../../../deploy/optimize");
    let (_, loads) = script.split_once("LOADS=(\n").unwrap();
    for load in loads.lines().take_while(|line| *line != ")") {
        let line = format!("fanfare-measure {}", load.trim_matches([' ', '"']));
        if let Err(error) = Command::try_parse_from(line.split(' ')) {
            panic!("{line}: {error}");
        }
    }
}
