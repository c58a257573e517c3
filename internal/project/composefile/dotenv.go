package composefile

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"strings"
	"unicode/utf8"

	"github.com/mesh-control/mesh/internal/project/sopsfile"
	"github.com/mesh-control/mesh/internal/textfile"
)

// ReadEnvFile returns the variables of a .env file as Compose reads them, except that references do not see this process's
// environment. The warnings name the variables that lose text that way. Neither they nor an error quote a value.
//
// The file may also be a JSON object, whose values are literal. An encrypted file is refused; see [DecryptEnvFile].
func ReadEnvFile(file string) (values map[string]string, warnings []string, _ error) {
	text, err := readFileWithSizeLimit(file)
	if err != nil {
		return nil, nil, err
	}
	values, warnings, err = parseVariables(file, text)
	return values, prefixWithFile(file, warnings), err
}

func prefixWithFile(file string, warnings []string) []string {
	return mapStrings(warnings, func(warning string) string { return displayPath(file) + ": " + warning })
}

// ParseEnvFile is like [ReadEnvFile] for pasted text, which is easy to correct, so a warning is an error. Errors refer to
// the text by name.
func ParseEnvFile(name string, text []byte) (map[string]string, error) {
	values, warnings, err := parseVariables(name, text)
	if err != nil {
		return nil, err
	}
	if len(warnings) > 0 {
		return nil, errors.New(warnings[0])
	}
	return values, nil
}

// ParseEnvExample returns the variables of a file such as .env.example. Nothing runs an example, so it often has invalid lines,
// which are skipped. The variables of an encrypted file are empty.
func ParseEnvExample(text string) map[string]string {
	values := map[string]string{}
	if sopsfile.HasCiphertext([]byte(text)) {
		names, _ := sopsfile.ListVariables(".env", []byte(text)) // an invalid file has none
		for _, name := range names {
			values[name] = ""
		}
		return values
	}
	if parsed, err := parseEnvFile("", []byte(text), noVariables, noVariables); err == nil {
		return parsed.values
	}
	for line := range strings.Lines(text) {
		parsed, _ := parseEnvFile("", []byte(line), noVariables, noVariables)
		maps.Copy(values, parsed.values)
	}
	return values
}

func parseVariables(file string, text []byte) (values map[string]string, warnings []string, err error) {
	text = textfile.ToUTF8(text)
	if err := refuseCiphertext(file, text); err != nil {
		return nil, nil, err
	}
	if bytes.HasPrefix(bytes.TrimSpace(text), []byte("{")) {
		values, err = parseJSONVariables(text)
		if err != nil {
			return nil, nil, fmt.Errorf("parse env file %s: %w", displayPath(file), err)
		}
		return values, nil, nil
	}
	parsed, err := parseEnvFile(file, text, noVariables, noVariables)
	if err != nil {
		return nil, nil, err
	}
	warnings, err = parsed.describeLosses()
	return parsed.values, warnings, err
}

// parseJSONVariables reads an object such as `heroku config --json` prints. A number retains its digits.
func parseJSONVariables(text []byte) (map[string]string, error) {
	if !utf8.Valid(text) {
		return nil, errors.New("invalid characters; save the file as UTF-8")
	}
	var object map[string]json.RawMessage
	if err := json.Unmarshal(text, &object); err != nil {
		if syntax, ok := errors.AsType[*json.SyntaxError](err); ok { // its message quotes the file
			text = text[:syntax.Offset]
		}
		return nil, fmt.Errorf(`line %d: invalid JSON; write {"NAME": "value"}, with no comma after the last value`, 1+bytes.Count(text, []byte("\n")))
	}
	values := map[string]string{}
	for name, raw := range sortedByKey(object) {
		value := string(raw)
		switch raw[0] {
		case '{', '[', 'n':
			return nil, fmt.Errorf("the value of %.80q is an object, a list or null; write it as a string", name)
		case '"':
			_ = json.Unmarshal(raw, &value) // it was parsed above
		}
		values[name] = value
	}
	return values, nil
}
