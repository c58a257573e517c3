package compile

import (
	"github.com/mesh-control/mesh/builder/fault"
	"github.com/mesh-control/mesh/internal/project/format"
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
	if err := format.ParseJSON(string(data), into); err != nil {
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
	if err := format.ParseTOML(string(data), into); err != nil {
		return fault.Failed(ReasonSource, "", "read TOML file %s: %w", name, err)
	}
	return nil
}
