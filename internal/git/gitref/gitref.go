// Package gitref interprets the ref that a repository or an environment follows: a name, or a pattern of release tags.
package gitref

import (
	"math"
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

var (
	// versionSyntax matches two or more numbers, a pre-release and build metadata.
	versionSyntax = regexp.MustCompile(`^v?(\d{1,18}(?:\.\d{1,18})+)(?:-([0-9A-Za-z.-]+))?(?:\+[0-9A-Za-z.-]+)?$`)
	// versionStart matches the part of a version that a pattern spells out before its first star.
	versionStart = regexp.MustCompile(`(\d+(\.\d+)+-[0-9A-Za-z.-]*|[\d.]*)$`)
	// leadingNumbers matches the start of a tag that resembles a version.
	leadingNumbers = regexp.MustCompile(`^v?\d+([._-]\d+)*`)
	number         = regexp.MustCompile(`\d{1,18}`)
	numberOrLetter = regexp.MustCompile(`\d{1,18}|[A-Za-z]`)
)

// matchTag returns a tag, given by its full name, without the text that the pattern spells out before the version, as in shop/v*. It
// returns "" unless the tag matches. preRelease is set if the pattern asks for a suffix, as v*-rc* does.
func matchTag(pattern, name string) (version string, preRelease bool) {
	pattern = strings.TrimPrefix(pattern, tagPrefix)
	tag, isTag := strings.CutPrefix(name, tagPrefix)
	literal, _, isPattern := strings.Cut(pattern, "*")
	if !isTag || !isPattern {
		return "", false
	}
	if matches, _ := path.Match(pattern, tag); !matches { // an invalid pattern matches nothing
		return "", false
	}
	prefix := strings.TrimSuffix(literal, versionStart.FindString(literal))
	return strings.TrimPrefix(tag, prefix), strings.Contains(pattern[len(prefix):], "-")
}

// Version returns numbers that order a ref, given by its full name, among the tags of a pattern. It is nil unless the ref is a matching
// tag with a version. A pre-release counts only if the pattern asks for one.
func Version(pattern, name string) []int64 {
	text, preRelease := matchTag(pattern, name)
	match := versionSyntax.FindStringSubmatch(text)
	if match == nil || (match[2] != "" && !preRelease) {
		return nil
	}
	version := parseNumbers(number.FindAllString(match[1], -1))
	if len(version) == 2 {
		version = append(version, 0)
	}
	if match[2] == "" {
		return version
	}
	// A pre-release sorts just below its release.
	version[len(version)-1]--
	return slices.Concat(version, []int64{math.MaxInt64}, parseNumbers(numberOrLetter.FindAllString(match[2], -1)))
}

// parseNumbers converts numbers of up to 18 digits, and single letters, which sort after them.
func parseNumbers(texts []string) []int64 {
	numbers := make([]int64, len(texts))
	for i, text := range texts {
		var err error
		if numbers[i], err = strconv.ParseInt(text, 10, 64); err != nil {
			numbers[i] = 1e18 + int64(text[0])
		}
	}
	return numbers
}

// Highest returns the name with the highest [Version], or "". Among equal versions, the one with more numbers wins, because a
// tag such as v1.5 may move, and then the first in sort order.
func Highest(pattern string, names []string) (highest string) {
	var best []int64
	for _, name := range slices.Sorted(slices.Values(names)) {
		version := Version(pattern, name)
		order := slices.Compare(version, best)
		if order > 0 || (order == 0 && best != nil && strings.HasPrefix(name, highest+".")) {
			highest = name
			best = version
		}
	}
	return highest
}

// Unordered returns the sorted tags that match a pattern and have no valid version, but start with numbers that are not below the
// highest one.
func Unordered(pattern, highest string, names []string) (tags []string) {
	leading := func(name string) []int64 {
		text, _ := matchTag(pattern, name)
		return parseNumbers(number.FindAllString(leadingNumbers.FindString(text), -1))
	}
	best := leading(highest)
	for _, name := range names {
		text, _ := matchTag(pattern, name)
		if text != "" && !versionSyntax.MatchString(text) && slices.Compare(leading(name), best) >= 0 {
			tags = append(tags, strings.TrimPrefix(name, tagPrefix))
		}
	}
	slices.Sort(tags)
	return tags
}
