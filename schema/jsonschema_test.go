package schema

import (
	"bytes"
	"encoding/json"
	"path/filepath"
	"strings"
	"testing"

	"cuelang.org/go/cue"
	"cuelang.org/go/cue/ast"
	"cuelang.org/go/cue/parser"
	cuejson "cuelang.org/go/encoding/json"
	"cuelang.org/go/encoding/jsonschema"

	"github.com/mesh-control/mesh/internal/test/golden"
)

// generateJSONSchema converts a document's CUE definition to indented JSON Schema.
func generateJSONSchema(t *testing.T, doc string) []byte {
	t.Helper()
	e := newCUEEngine(parser.ParseComments)
	definition := e.lookupDefinition(strings.ToUpper(doc[:1]) + doc[1:])
	expr, err := jsonschema.Generate(definition, &jsonschema.GenerateConfig{Version: jsonschema.VersionDraft2020_12})
	if err != nil {
		t.Fatal(err)
	}
	expr.(*ast.StructLit).Elts = append(expr.(*ast.StructLit).Elts,
		&ast.Field{Label: ast.NewString("title"), Value: ast.NewString(doc)})
	data, err := e.ctx.BuildExpr(expr).MarshalJSON()
	if err != nil {
		t.Fatal(err)
	}
	var out bytes.Buffer
	if err := json.Indent(&out, data, "", "  "); err != nil {
		t.Fatal(err)
	}
	out.WriteByte('\n')
	return out.Bytes()
}

func TestJSONSchemasAreUpToDate(t *testing.T) {
	t.Parallel()
	for _, doc := range jsonSchemaNames {
		golden.Check(t, filepath.Join("jsonschema", doc+".schema.json"), string(generateJSONSchema(t, doc)))
	}
	if _, err := JSONSchema("modul"); err == nil {
		t.Error("JSONSchema(modul): no error")
	}
}

// The published JSON Schema must accept the valid test documents and reject unknown fields. The test converts
// the schema back to CUE, and uses CUE as the validator.
func TestJSONSchemaAgreesWithTheParser(t *testing.T) {
	t.Parallel()
	for doc, texts := range loadValidDocuments(t) {
		e := newCUEEngine()
		text, err := JSONSchema(doc)
		if err != nil {
			t.Fatal(err)
		}
		expr, err := cuejson.Extract(doc, text)
		if err != nil {
			t.Fatal(err)
		}
		file, err := jsonschema.Extract(e.ctx.BuildExpr(expr), &jsonschema.Config{})
		if err != nil {
			t.Fatalf("%s: %v", doc, err)
		}
		published := e.ctx.BuildFile(file)
		check := func(data []byte) error {
			value, err := cuejson.Extract("x", data)
			if err != nil {
				t.Fatal(err)
			}
			return e.ctx.BuildExpr(value).Unify(published).Validate(cue.Concrete(true))
		}
		for name, data := range texts {
			if err := check(data); err != nil {
				t.Errorf("%s: the published schema refuses %s: %v", doc, name, err)
			}
			unknown := bytes.Replace(data, []byte("{"), []byte(`{"features": [],`), 1)
			if err := check(unknown); err == nil {
				t.Errorf("%s: the published schema accepts an unknown field in %s", doc, name)
			}
		}
	}
}
