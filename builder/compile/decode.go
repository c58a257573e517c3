package compile

import (
	"bytes"
	"encoding/json"
	"errors"

	"github.com/pelletier/go-toml/v2"

	"github.com/mesh-control/mesh/builder/fault"
)

// readRequiredJSONFile decodes the named JSON file. A missing file is an error.
func readRequiredJSONFile(src sourceFiles, name string, into any) error {
	if !src.hasFile(name) {
		return fault.Failed(ReasonSource, `commit it, or correct "path"`, "there is no %s", name)
	}
	data, err := src.read(name)
	if err != nil {
		return err
	}
	err = json.Unmarshal(data, into)
	var syntax *json.SyntaxError
	if errors.As(err, &syntax) {
		return fault.Failed(ReasonSource, "", "read %s: line %d: %w", name, bytes.Count(data[:syntax.Offset], []byte("\n"))+1, err)
	}
	if err != nil {
		return fault.Failed(ReasonSource, "", "read %s: %w", name, err)
	}
	return nil
}

// decodeTOML reads a TOML file. A missing file counts as empty.
func decodeTOML(src sourceFiles, name string, into any) error {
	data, err := src.read(name)
	if err != nil {
		return err
	}
	err = toml.Unmarshal(data, into)
	var syntax *toml.DecodeError
	if errors.As(err, &syntax) {
		line, _ := syntax.Position()
		return fault.Failed(ReasonSource, "", "read TOML file %s: line %d: %w", name, line, err)
	}
	if err != nil {
		return fault.Failed(ReasonSource, "", "read TOML file %s: %w", name, err)
	}
	return nil
}
