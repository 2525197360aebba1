//! The stable codes in the source of `src/model`, in their order.

/// The codes that the function `code` of the type `of` returns. Its match is exhaustive, so its arms have all codes
/// there are, apart from those of another type.
pub fn codes_of<'a>(source: &'a str, of: &str) -> Vec<&'a str> {
    let methods = source.split(&format!("\nimpl {of} {{")).nth(1).expect("the type has methods");
    let function = methods.split("pub fn code(").nth(1).and_then(|rest| rest.split("\n    }\n").next());
    let arms = function.expect("a function").lines().filter_map(|line| line.split_once(" => ")?.1.strip_suffix(','));
    let constant = |name: &str| source.split(&format!("const {name}: &str = ")).nth(1)?.split(';').next();
    arms.filter(|value| !value.contains(".code"))
        .map(|value| if value.starts_with('"') { value } else { constant(value).expect(value) }.trim_matches('"'))
        .collect()
}
