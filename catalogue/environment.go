package catalogue

import (
	"cmp"
	"strings"
)

// SourceKey returns the url column of an environment's row in catalogue.repositories. Without an environment,
// that is the repository's URL.
func SourceKey(url, environment string) string {
	if environment == "" {
		return url
	}
	return environment + " of " + url
}

// SplitSourceKey is the inverse of [SourceKey]. Watched URLs never contain spaces.
func SplitSourceKey(key string) (url, environment string) {
	if environment, url, found := strings.Cut(key, " of "); found {
		return url, environment
	}
	return key, ""
}

// unwatchedMessage explains the removal of the module in file, whose repository or environment has the given key.
func unwatchedMessage(key, file string) string {
	if _, environment := SplitSourceKey(key); environment != "" {
		return "its environment " + environment + " was removed"
	}
	return file + ": repository " + key + " is no longer watched"
}

// remote returns the URL to fetch from.
func (r repository) remote() string {
	url, _ := SplitSourceKey(r.URL)
	return url
}

// credentialOwner returns the ID of the row that has the credential for [repository.remote].
func (r repository) credentialOwner() int64 { return cmp.Or(r.Parent, r.ID) }

// mayInheritName reports whether r may take the module name from previous, which is nil for a new name.
// Volumes, databases and secrets belong to the name, so it never moves into or out of an environment.
func (r *sourceRow) mayInheritName(previous *sourceRow) bool {
	if previous == nil || previous.Repository == r.Repository {
		return true
	}
	_, from := SplitSourceKey(previous.URL)
	_, to := SplitSourceKey(r.URL)
	return from == "" && to == ""
}
