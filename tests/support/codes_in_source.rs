//! Reads the codes of a type from its source, so that a test notices a new one.

/// The codes that the function `code` of the type `of` returns. Its match is exhaustive, so its arms have all codes
/// there are, apart from those of another type.
pub fn codes_of<'a>(source: &'a str, of: &str) -> Vec<&'a str> {
    let methods = source.split(&format!("\nimpl {of} {{")).nth(1).expect("the type has methods");
    let function = methods.split("pub fn code(").nth(1).and_then(|rest| rest.split("\n    }\n").next());
    let arms = function.expect("a function").lines().filter_map(|line| line.split_once(" => ")?.1.strip_suffix(','));
    arms.filter(|value| !value.contains(".code")).map(|value| constant(source, value)).collect()
}

/// The text of a string literal, or of the constant in `source` with this name.
pub fn constant<'a>(source: &'a str, value: &'a str) -> &'a str {
    let defined = || source.split(&format!("const {value}: &str = ")).nth(1)?.split(';').next();
    if value.starts_with('"') { value } else { defined().expect(value) }.trim_matches('"')
}
