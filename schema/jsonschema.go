package schema

import (
	"embed"
	"fmt"
	"slices"
	"strings"
)

// jsonSchemas are generated from the CUE definitions by `make generate`, and a test checks that they
// are current. They are embedded so that Mesh's binaries need not link CUE's JSON Schema encoder.
//
//go:embed jsonschema/*.schema.json
var jsonSchemas embed.FS

// jsonSchemaNames lists the document types that [JSONSchema] accepts.
var jsonSchemaNames = []string{"module", "manifest", "declaration", "job", "result", "report", "mesh"}

// JSONSchema returns a JSON Schema (draft 2020-12) for use in editors. doc is one of "module", "manifest",
// "declaration", "job", "result", "report" or "mesh". This package's parsers are stricter than the schemas:
// they also reject duplicate keys and inconsistent fields.
func JSONSchema(doc string) ([]byte, error) {
	if !slices.Contains(jsonSchemaNames, doc) {
		return nil, fmt.Errorf("unknown document type %s: expected one of %s", quote(doc), strings.Join(jsonSchemaNames, ", "))
	}
	return jsonSchemas.ReadFile("jsonschema/" + doc + ".schema.json")
}
