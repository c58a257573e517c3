// Package gitref interprets the ref that a repository or an environment follows: a name, or a pattern of release tags.
package gitref

import (
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

const tagPrefix = "refs/tags/"

// Candidates returns the full names that ref may abbreviate.
func Candidates(ref string) []string {
	if strings.HasPrefix(ref, "refs/") {
		return []string{ref}
	}
	return []string{"refs/heads/" + ref, tagPrefix + ref, "refs/" + ref}
}

// Pinned returns the ref to poll. last is the full name that was last read, or "". A short name keeps that meaning, so that a
// new branch cannot replace a tag.
func Pinned(ref, last string) string {
	if ref != "HEAD" && slices.Contains(Candidates(ref), last) {
		return last
	}
	return ref
}

// Current returns the ref to build. It is like [Pinned], but also replaces a pattern with the tag that was last read.
func Current(ref, last string) string {
	if Version(ref, last) != nil {
		return last
	}
	return Pinned(ref, last)
}

// IsPattern reports whether ref selects among tags, as v1.* does.
func IsPattern(ref string) bool { return strings.Contains(ref, "*") }

// releaseVersion matches a semantic version that is not a pre-release.
var releaseVersion = regexp.MustCompile(`^v?(0|[1-9]\d{0,17})\.(0|[1-9]\d{0,17})\.(0|[1-9]\d{0,17})(?:\+[0-9A-Za-z.-]+)?$`)

// Version returns the major, minor and patch number of a ref, given by its full name. It is nil unless the ref is a release tag
// that matches the pattern. The pattern spells out any text before the version, as in shop/v*.
func Version(pattern, name string) []int64 {
	pattern = strings.TrimPrefix(pattern, tagPrefix)
	tag, isTag := strings.CutPrefix(name, tagPrefix)
	literal, _, isPattern := strings.Cut(pattern, "*")
	if !isTag || !isPattern {
		return nil
	}
	if matches, _ := path.Match(pattern, tag); !matches { // an invalid pattern matches nothing
		return nil
	}
	match := releaseVersion.FindStringSubmatch(strings.TrimPrefix(tag, strings.TrimRight(literal, "0123456789.")))
	if match == nil {
		return nil
	}
	version := make([]int64, 3)
	for i := range version {
		version[i], _ = strconv.ParseInt(match[i+1], 10, 64) // 18 digits fit
	}
	return version
}

// Highest returns the name with the highest [Version], or "". Among equal versions, the first name in sort order wins.
func Highest(pattern string, names []string) (highest string) {
	var best []int64
	for _, name := range slices.Sorted(slices.Values(names)) {
		if version := Version(pattern, name); slices.Compare(version, best) > 0 {
			highest = name
			best = version
		}
	}
	return highest
}
