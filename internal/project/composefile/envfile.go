package composefile

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strings"

	"github.com/compose-spec/compose-go/v2/dotenv"
	"github.com/compose-spec/compose-go/v2/template"
	"github.com/compose-spec/compose-go/v2/types"
	"github.com/sirupsen/logrus"

	"github.com/mesh-control/mesh/internal/textfile"
)

// maxEnvSize limits the total size of an env file's values after their variables are expanded.
const maxEnvSize = 1 << 20

// envFile is a parsed file of variables, such as .env.
type envFile struct {
	path   string
	text   []byte
	values map[string]string
	// A reference is looked up in outer, then in the file's earlier lines, and then in fallback.
	outer, fallback dotenv.LookupFn
}

func noVariables(string) (string, bool) { return "", false }

func readEnvFile(file string, outer, fallback dotenv.LookupFn) (envFile, error) {
	text, err := readFileWithSizeLimit(file)
	if err != nil {
		return envFile{}, err
	}
	return parseEnvFile(file, text, outer, fallback)
}

// parseEnvFile reads a file as Compose does, but fails where Compose would drop part of a value.
func parseEnvFile(file string, text []byte, outer, fallback dotenv.LookupFn) (f envFile, err error) {
	if bytes.IndexByte(text, 0) >= 0 {
		return envFile{}, fmt.Errorf("env file %s is UTF-16 or binary; save the file as UTF-8", file)
	}
	if textfile.HasCRLineEnds(text) { // the parser takes a lone CR for a space
		text = bytes.ReplaceAll(text, []byte("\r"), []byte("\n"))
	}
	text = bytes.ReplaceAll(text, []byte("\r\n"), []byte("\n")) // the parser retains a CR within quotes
	if err := refuseCiphertext(file, text); err != nil {
		return envFile{}, err
	}
	f = envFile{path: file, text: text, outer: outer, fallback: fallback}
	if err := f.refuseLosses(); err != nil {
		return envFile{}, err
	}
	f.values, err = f.parse()
	return f, err
}

// parse returns the values in f.text. It stops expanding variables at the size limit, because each line can double
// the size.
func (f envFile) parse() (map[string]string, error) {
	logrus.SetOutput(io.Discard) // compose-go logs the name of each unset variable, which may be the tail of a password
	values, expanded, culprit := map[string]string{}, 0, ""
	err := dotenv.ParseWithFormat(bytes.NewReader(f.text), f.path, values, func(name string) (value string, set bool) {
		name, mustBeSet := strings.CutPrefix(name, mustBeSetPrefix)
		for _, lookup := range []dotenv.LookupFn{f.outer, types.Mapping(values).Resolve, f.fallback} {
			if value, set = lookup(name); set {
				break
			}
		}
		if mustBeSet && !set {
			value = lossMark
			set = true
		}
		if expanded += len(value); expanded > maxEnvSize {
			culprit = cmp.Or(culprit, name)
			return "", true
		}
		return value, set
	}, "")
	size := 0
	for name, value := range sortedByKey(values) {
		if size += len(value); size > maxEnvSize {
			culprit = cmp.Or(culprit, name)
		}
	}
	if culprit != "" {
		return nil, fmt.Errorf("env file %s: with %s, its values expand to more than %d MiB; shorten them, or put a value with a literal $ in single quotes",
			displayPath(f.path), culprit, maxEnvSize>>20)
	}
	if err != nil {
		return nil, fmt.Errorf("parse env file %s: %s", displayPath(f.path), describeEnvError(err, f.text))
	}
	return values, nil
}

// envSyntaxError matches the part of a parser error that quotes nothing from the file.
var envSyntaxError = regexp.MustCompile(`line \d+: (unexpected character|key cannot contain a space)`)

// describeEnvError describes a parser error without the text that it quotes, which may be a secret.
func describeEnvError(err error, text []byte) string {
	if missing, ok := errors.AsType[*template.MissingRequiredError](err); ok {
		return "required variable " + missing.Variable + " has no value; define it on an earlier line"
	}
	if _, ok := errors.AsType[*template.InvalidTemplateError](err); ok {
		return `a value has an invalid "${"; put a value with a literal $ in single quotes`
	}
	if _, value, found := strings.Cut(err.Error(), "unterminated quoted value "); found { // the parser names the file's last line
		before := text[:max(0, bytes.LastIndex(text, []byte(value)))]
		return fmt.Sprintf("line %d: unterminated quoted value; close the quote", 1+bytes.Count(before, []byte("\n")))
	}
	return cmp.Or(envSyntaxError.FindString(err.Error()), "invalid syntax") + "; write NAME=value or NAME='value'"
}

// mappingSize returns the number of bytes in the names and values of variables.
func mappingSize(values map[string]string) (size int) {
	for name, value := range values {
		size += len(name) + len(value)
	}
	return size
}
