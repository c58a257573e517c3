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

// ReadEnvFile calls [ParseEnvFile] on a file.
func ReadEnvFile(file string) (map[string]string, error) {
	text, err := readFileWithSizeLimit(file)
	if err != nil {
		return nil, err
	}
	return ParseEnvFile(file, text)
}

// ParseEnvFile returns the variables of a .env file as Compose reads them. A reference sees only the earlier lines, and any other
// dollar sign that Compose would drop is an error. Errors refer to the text by name, and quote no value.
//
// The text may also be a JSON object, whose values are literal. An encrypted file is refused; see [DecryptEnvFile].
func ParseEnvFile(name string, text []byte) (map[string]string, error) {
	text = textfile.ToUTF8(text)
	if err := refuseCiphertext(name, text); err != nil {
		return nil, err
	}
	if !bytes.HasPrefix(bytes.TrimSpace(text), []byte("{")) {
		parsed, err := parseEnvFile(name, text, noVariables, noVariables)
		return parsed.values, err
	}
	values, err := parseJSONVariables(text)
	if err != nil {
		return nil, fmt.Errorf("parse env file %s: %w", displayPath(name), err)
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
	parse := func(text string) (map[string]string, error) { // an example may refer to any variable
		return envFile{text: []byte(text), outer: noVariables, fallback: noVariables}.parse()
	}
	text = textfile.Decode([]byte(text))
	if parsed, err := parse(text); err == nil {
		return parsed
	}
	for line := range strings.Lines(text) {
		parsed, _ := parse(line)
		maps.Copy(values, parsed)
	}
	return values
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
