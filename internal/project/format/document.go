package format

import (
	"encoding/json"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/pelletier/go-toml/v2"
)

// ParseJSON decodes a JSON file. A syntax error names its line.
func ParseJSON(text string, into any) error {
	err := json.Unmarshal([]byte(text), into)
	if syntax, ok := errors.AsType[*json.SyntaxError](err); ok {
		return fmt.Errorf("line %d: %w", strings.Count(text[:syntax.Offset], "\n")+1, err)
	}
	return err
}

// ParseTOML decodes a TOML file. A syntax error names its line.
func ParseTOML(text string, into any) error {
	err := toml.Unmarshal([]byte(text), into)
	if syntax, ok := errors.AsType[*toml.DecodeError](err); ok {
		line, _ := syntax.Position()
		return fmt.Errorf("line %d: %w", line, err)
	}
	return err
}

// Lookup returns the value at a dotted path of a decoded document, or nil.
func Lookup(document any, keyPath string) any {
	for key := range strings.SplitSeq(keyPath, ".") {
		table, _ := document.(map[string]any)
		document = table[key]
	}
	return document
}

// Tables returns a decoded table, or each of an array of tables.
func Tables(value any) (found []map[string]any) {
	list, isList := value.([]any)
	if !isList {
		list = []any{value}
	}
	for _, item := range list {
		if table, ok := item.(map[string]any); ok {
			found = append(found, table)
		}
	}
	return found
}

// XMLValues returns the text of the elements and attributes with a name, up to the first syntax error.
func XMLValues(text, name string) (values []string) {
	decoder := xml.NewDecoder(strings.NewReader(text))
	decoder.CharsetReader = func(_ string, decoded io.Reader) (io.Reader, error) { return decoded, nil }
	for {
		token, err := decoder.Token()
		if err != nil {
			return values
		}
		element, _ := token.(xml.StartElement)
		for _, attribute := range element.Attr {
			if attribute.Name.Local == name {
				values = append(values, attribute.Value)
			}
		}
		if element.Name.Local != name {
			continue
		}
		var value string
		if err := decoder.DecodeElement(&value, &element); err != nil {
			return values
		}
		values = append(values, strings.TrimSpace(value))
	}
}
