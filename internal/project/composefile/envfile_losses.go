package composefile

import (
	"fmt"
	"regexp"
	"strings"
	"unicode/utf8"

	"github.com/mesh-control/mesh/internal/shortlist"
)

// compose-go does not report what it drops from a value. To find out, a file is parsed with mustBeSetPrefix before each name
// that has no default. If such a name is not set, it expands to lossMark. The parser still decides what is quoted or escaped.
const (
	mustBeSetPrefix = "__mesh_"
	lossMark        = "\x00" // no env file has it
)

// These match the text between a dollar sign and the next.
var (
	referenceWithDefault    = regexp.MustCompile(`^\{[A-Za-z_]\w*:?[-+].*(\}|$)`)
	referenceWithoutDefault = regexp.MustCompile(`^\{[A-Za-z_]\w*(\}|:?\?.*(\}|$))`)
)

// refuseLosses fails if a value would lose text. The error names only keys: the usual cause is a password with a dollar sign.
func (f envFile) refuseLosses() error {
	isUTF8 := utf8.Valid(f.text)
	f.text = markDollarSigns(f.text)
	values, err := f.parse()
	if err != nil {
		return err
	}
	var shortened, invalid []string
	for name, value := range sortedByKey(values) {
		if strings.Contains(value, lossMark) {
			shortened = append(shortened, name)
		}
		if !isUTF8 && strings.ContainsRune(value, utf8.RuneError) {
			invalid = append(invalid, name)
		}
	}
	const shown = 10
	switch {
	case len(shortened) > 0:
		return fmt.Errorf("env file %s: a $ would be dropped from %s; put a value with a literal $ in single quotes, "+
			"or define the variable that it refers to on an earlier line", displayPath(f.path), shortlist.Join(shortened, ", ", shown))
	case len(invalid) > 0:
		return fmt.Errorf("env file %s: characters would be lost from %s; save the file as UTF-8", displayPath(f.path), shortlist.Join(invalid, ", ", shown))
	}
	return nil
}

// markDollarSigns adds mustBeSetPrefix to each reference without a default. "$$" and an invalid "${" become references to the
// empty name, which is never set.
func markDollarSigns(text []byte) []byte {
	parts := strings.Split(string(text)+"\n", "$")
	for i, after := range parts {
		switch {
		case i == 0, referenceWithDefault.MatchString(after):
		case referenceWithoutDefault.MatchString(after):
			parts[i] = "{" + mustBeSetPrefix + after[1:]
		case after == "", after[0] == '{', bareVariable.MatchString(after):
			parts[i] = mustBeSetPrefix + after
		}
	}
	return []byte(strings.Join(parts, "$"))
}
