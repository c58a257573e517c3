package composefile

import (
	"bytes"
	"fmt"
	"regexp"
	"strings"
	"unicode/utf8"

	"github.com/compose-spec/compose-go/v2/dotenv"

	"github.com/mesh-control/mesh/internal/shortlist"
)

func readEnvFile(file string, lookup dotenv.LookupFn) (map[string]string, error) {
	text, err := readFileWithSizeLimit(file)
	if err != nil {
		return nil, err
	}
	if bytes.IndexByte(text, 0) >= 0 {
		return nil, fmt.Errorf("env file %s is UTF-16 or binary; save the file as UTF-8", file)
	}
	values, err := dotenv.ParseWithLookup(bytes.NewReader(text), lookup)
	if err != nil {
		return nil, fmt.Errorf("parse env file %s: %w", file, err)
	}
	return values, nil
}

// optionalReference matches the start of a reference that allows for an unset variable, such as ${NAME:-default}.
var optionalReference = regexp.MustCompile(`\$\{(\w+):?[-+]`)

// warnOfAlteredDotEnvValues warns of the values in .env that lose text when they are parsed. It names only their
// keys: the usual cause is a password with a dollar sign. Call it before .env is added to p.variables.values.
func (p *project) warnOfAlteredDotEnvValues(file string) error {
	text, err := readFileWithSizeLimit(file)
	if err != nil {
		return err
	}
	optional := map[string]bool{}
	for _, match := range optionalReference.FindAllSubmatch(text, -1) {
		optional[string(match[1])] = true
	}
	// Parse the file again, and expand each unset variable to a NUL byte, which readEnvFile has ruled out.
	marked := map[string]string{}
	err = dotenv.ParseWithFormat(bytes.NewReader(text), file, marked, func(name string) (string, bool) {
		value, set := p.variables.values[name]
		if _, earlier := marked[name]; set || earlier || optional[name] {
			return value, set
		}
		return "\x00", true
	}, "")
	var unset, invalid []string
	isUTF8 := utf8.Valid(text)
	for name, value := range sortedByKey(p.variables.dotEnv) {
		if strings.Contains(marked[name], "\x00") {
			unset = append(unset, name)
		}
		if !isUTF8 && strings.ContainsRune(value, utf8.RuneError) {
			invalid = append(invalid, name)
		}
	}
	const shown = 10
	if len(unset) > 0 {
		p.addWarning(".env", "a reference to an unset variable is dropped from %s; put a value with a literal $ in single quotes, "+
			"or define the variable on an earlier line, since import does not read the shell's variables", shortlist.Join(unset, ", ", shown))
	}
	if len(invalid) > 0 {
		p.addWarning(".env", "characters are lost from %s; save the file as UTF-8 and import again", shortlist.Join(invalid, ", ", shown))
	}
	return err
}
