//! Reads single settings as kubectl does.

use std::path::Path;

/// A list that may be null, or have null items.
pub(super) type List<T> = Option<Vec<Option<T>>>;

pub(super) fn items<T>(list: &List<T>) -> impl Iterator<Item = &T> {
    list.iter().flatten().flatten()
}

/// Returns the texts of a list. A null item keeps its place, as an empty text.
pub(super) fn texts(list: &List<String>) -> Vec<String> {
    list.iter().flatten().map(|item| item.clone().unwrap_or_default()).collect()
}

pub(super) fn non_empty(setting: &Option<String>) -> Option<String> {
    setting.clone().filter(|text| !text.is_empty())
}

/// Returns a path that starts in the kubeconfig's directory, unless it is absolute.
pub(super) fn path_in(directory: &Path, setting: &Option<String>) -> Option<String> {
    let path = directory.join(non_empty(setting)?);
    Some(path.to_string_lossy().into_owned())
}

/// Returns Base64 text without its line ends, which `kube` would refuse.
pub(super) fn unwrapped(setting: &Option<String>) -> Option<String> {
    let text: String = setting.as_ref()?.split_ascii_whitespace().collect();
    if text.is_empty() { None } else { Some(text) }
}
