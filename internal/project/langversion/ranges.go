package langversion

import (
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/mesh-control/mesh/internal/project/buildrules"
)

// Declared is the set of versions that a project accepts. The zero value accepts all.
type Declared struct {
	File string // empty if the project declares no version

	language string
	ranges   []versionRange // a version must be in all
}

// versionRange holds alternatives, each with the conditions that must all hold.
type versionRange [][]condition

func (r versionRange) contains(version []int) bool {
	return slices.ContainsFunc(r, func(all []condition) bool {
		return !slices.ContainsFunc(all, func(c condition) bool { return !c.holds(version) })
	})
}

// condition compares the leading numbers of a version, so 3.12.4 equals 3.12.
type condition struct {
	operator string
	version  []int
}

const maxRangeLength = 200

var (
	conditionPattern = regexp.MustCompile(`(>=|<=|~>|~=|!=|={1,3}|[<>^~])?\s*v?(?:(\d{1,4}(?:\.\d{1,4}){0,2})(?:\.[xX*])*|[xX*])`)
	hyphenRange      = regexp.MustCompile(`(\S+) - (\S+)`)
	versionPattern   = regexp.MustCompile(`\d+(\.\d+){0,2}`)
)

// parseRanges reads the range syntax of npm, pip, Poetry, Bundler and Composer. It returns nil for other text.
func parseRanges(language, text string) (ranges versionRange) {
	text = hyphenRange.ReplaceAllString(text, ">=$1 <=$2")
	if len(text) > maxRangeLength || strings.Trim(conditionPattern.ReplaceAllString(text, ""), ` ,|"'`) != "" {
		return nil
	}
	for alternative := range strings.FieldsFuncSeq(text, func(r rune) bool { return r == '|' }) {
		var all []condition
		for _, m := range conditionPattern.FindAllStringSubmatch(alternative, -1) {
			switch operator, v := m[1], parseVersion(m[2]); {
			case v == nil:
			case operator == "^":
				all = append(all, condition{">=", v}, condition{"", v[:1]})
			case operator == "~" && language != PHP:
				all = append(all, condition{">=", v}, condition{"", v[:min(2, len(v))]})
			case strings.HasPrefix(operator, "~"):
				all = append(all, condition{">=", v}, condition{"", v[:max(1, len(v)-1)]})
			default:
				all = append(all, condition{operator, v})
			}
		}
		ranges = append(ranges, all)
	}
	return ranges
}

// Number returns the first version number in a program's description of itself.
func Number(text string) string { return versionPattern.FindString(text) }

func parseVersion(text string) (numbers []int) {
	for part := range strings.FieldsFuncSeq(versionPattern.FindString(text), func(r rune) bool { return r == '.' }) {
		n, _ := strconv.Atoi(part)
		numbers = append(numbers, n)
	}
	return numbers
}

func formatVersion(numbers []int) string {
	parts := make([]string, len(numbers))
	for i, n := range numbers {
		parts[i] = strconv.Itoa(n)
	}
	return strings.Join(parts, ".")
}

func (c condition) holds(version []int) bool {
	switch order := slices.Compare(version[:len(c.version)], c.version); c.operator {
	case ">=":
		return order >= 0
	case ">":
		return order > 0
	case "<=":
		return order <= 0
	case "<":
		return order < 0
	case "!=":
		return order != 0
	default:
		return order == 0
	}
}

// Allows reports whether the project accepts the first version number in text. As in an image's tag, a short number stands for
// its newest release.
func (d Declared) Allows(text string) bool {
	const newest = 99999
	version := append(parseVersion(text), newest, newest, newest)
	return !slices.ContainsFunc(d.ranges, func(r versionRange) bool { return !r.contains(version) })
}

// finalSeries lists the last release series of each earlier major version, newest first.
var finalSeries = map[string][]string{PHP: {"7.4", "5.6"}, Ruby: {"3.4", "2.7"}}

// Choose returns the tag to build with: preferred if the project accepts it, or else the nearest older release series, or else
// a version that the project names. It returns "" if the declaration contradicts itself.
func (d Declared) Choose(preferred string) string {
	var candidates []string
	seriesLength, step := 2, 1
	switch d.language {
	case buildrules.Node:
		seriesLength, step = 1, 2 // odd releases have no long-term support
	case Hugo:
		seriesLength = 3 // its images have only full versions
	}
	for _, newest := range append([]string{preferred}, finalSeries[d.language]...) {
		if IsOlder(preferred, newest) {
			continue
		}
		candidates = append(candidates, newest)
		for v := parseVersion(newest); len(v) == seriesLength && v[len(v)-1] >= step; {
			v[len(v)-1] -= step
			candidates = append(candidates, formatVersion(v))
		}
	}
	for _, c := range slices.Concat(slices.Concat(d.ranges...)...) {
		for length := min(seriesLength, len(c.version)); length <= len(c.version); length++ {
			v := slices.Clone(c.version[:length])
			if candidates = append(candidates, formatVersion(v)); c.operator == ">" {
				v[length-1]++
				candidates = append(candidates, formatVersion(v))
			}
		}
	}
	if i := slices.IndexFunc(candidates, func(tag string) bool { return tag != "" && d.Allows(tag) }); i >= 0 {
		return candidates[i]
	}
	return ""
}
