package sopsfile

import (
	"fmt"
	"regexp"
	"strings"
)

// variableName matches the names that a module's config accepts.
var variableName = regexp.MustCompile(`^[A-Za-z_][A-Za-z0-9_.-]{0,127}$`)

func invalidNameError(key string) error {
	return fmt.Errorf("the key %.128q is not a variable's name; with sops edit, write NAME=value without export or spaces, "+
		"and a value of several lines on one line, with \\n", key)
}

// VariableOf returns the variable that Compose reads from the line with a key, such as A for "export A". It is empty for an
// indented comment, which SOPS takes for a key.
func VariableOf(key string) string {
	key = strings.TrimPrefix(key, "\ufeff") // SOPS takes a byte order mark for part of the first key
	words := strings.Fields(key)
	switch {
	case len(words) > 0 && strings.HasPrefix(words[0], "#"):
		return ""
	case len(words) == 2 && words[0] == "export":
		return words[1]
	}
	return strings.TrimSpace(key)
}

// ListVariables returns the names of the variables in an encrypted file.
func ListVariables(name string, content []byte) ([]string, error) {
	d, err := parse(name, content)
	if err != nil {
		return nil, err
	}
	var names []string
	for _, e := range d.entries {
		switch variable := VariableOf(e.key); {
		case variable == "":
		case !variableName.MatchString(variable):
			return nil, invalidNameError(e.key)
		default:
			names = append(names, variable)
		}
	}
	return names, nil
}
