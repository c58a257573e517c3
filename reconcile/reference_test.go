package reconcile

import (
	"cmp"
	"encoding/json"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"maps"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/golden"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/iam"
)

// operation is a method as /api/openapi.json describes it.
type operation struct {
	Action    string   `json:"x-mesh-action"`
	Kind      string   `json:"x-mesh-kind"`
	Owner     string   `json:"x-mesh-owner"`
	Resources []string `json:"x-mesh-resources"`
	Validated bool     `json:"x-mesh-validated"`
	Own       bool     `json:"x-mesh-own"`
	Security  []any    `json:"security"`
	Body      struct {
		Content map[string]struct{ Schema jsonSchema }
	} `json:"requestBody"`
	Responses map[string]struct {
		Content map[string]struct{ Schema jsonSchema }
	}
}

type jsonSchema struct {
	Ref                           string `json:"$ref"`
	Type, Format, ContentEncoding string
	Items                         *jsonSchema
	Properties                    map[string]jsonSchema
	AdditionalProperties          *jsonSchema
}

func (s *jsonSchema) UnmarshalJSON(data []byte) error {
	if string(data) == "false" { // a struct's schema has "additionalProperties": false, which is not a JSON object
		return nil
	}
	type plain jsonSchema
	return json.Unmarshal(data, (*plain)(s))
}

// typeName returns the referenced Go type, such as "api.Node".
func (s *jsonSchema) typeName() string { return strings.TrimPrefix(s.Ref, "#/components/schemas/") }

// loadOpenAPI returns the OpenAPI document's operations, keyed by route, and its schemas, keyed by Go type
// name.
func loadOpenAPI(t *testing.T) (map[string]operation, map[string]jsonSchema) {
	t.Helper()
	host, err := newUnconfiguredExtensionHost()
	if err != nil {
		t.Fatal(err)
	}
	text, err := host.OpenAPI()
	if err != nil {
		t.Fatal(err)
	}
	var document struct {
		Paths      map[string]map[string]operation
		Components struct{ Schemas map[string]jsonSchema }
	}
	if err := json.Unmarshal(text, &document); err != nil {
		t.Fatal(err)
	}
	all := map[string]operation{}
	for path, methods := range document.Paths {
		all[strings.TrimPrefix(path, extension.DefaultBasePath+"/")] = methods["post"]
	}
	return all, document.Components.Schemas
}

// structSource holds a Go struct's source declaration. The API reference takes its descriptions from the
// comments there, because the OpenAPI document has none.
type structSource struct {
	doc    string
	fields []*ast.Field
}

// parseStructs parses the Go package in dir and adds its struct types to structsByName, under names such as
// "api.Node".
func parseStructs(t *testing.T, dir string, structsByName map[string]structSource) {
	t.Helper()
	names, err := filepath.Glob(dir + "/*.go")
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range names {
		file, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.ParseComments)
		if err != nil {
			t.Fatal(err)
		}
		for _, declaration := range file.Decls {
			general, ok := declaration.(*ast.GenDecl)
			if !ok || general.Tok != token.TYPE {
				continue
			}
			for _, spec := range general.Specs {
				typed := spec.(*ast.TypeSpec)
				if structure, ok := typed.Type.(*ast.StructType); ok {
					structsByName[file.Name.Name+"."+typed.Name.Name] = structSource{general.Doc.Text(), structure.Fields.List}
				}
			}
		}
	}
}

// methodPage renders the API reference page: the methods, followed by the types that they use.
type methodPage struct {
	schemas map[string]jsonSchema
	sources map[string]structSource
	linked  map[string]string // Markdown for each type that the page links to, keyed by type name
}

func (p methodPage) renderMethod(route string, op operation) string {
	permission := "`" + op.Action + "`"
	if len(op.Resources) > 0 {
		permission += " on " + strings.Join(op.Resources, " and ")
	}
	access := fmt.Sprintf("Requires %s (built-in roles: %s)", permission, strings.Join(iam.RolesFor(op.Action), ", "))
	if op.Own {
		access = "Any operator can call it for their own requests (" + permission + ")"
	}
	if op.Security != nil {
		access = "Needs no bearer token: the request carries its own credential"
	}
	response := "a file"
	if content, ok := op.Responses["200"].Content["application/json"]; ok {
		response = p.describeType(content.Schema)
	}
	text := fmt.Sprintf("\n### %s\n\nKind: %s. %s. Returns %s.\n", route, op.Kind, access, response)
	if input := op.Body.Content["application/json"].Schema; input.typeName() != "api.None" {
		text += p.renderStruct(input.typeName())
	}
	return text
}

func (p methodPage) renderStruct(name string) string {
	text := "\n" + p.sources[name].doc + golden.Header("Field", "Type", "Notes")
	properties := p.schemas[name].Properties
	for _, field := range slices.Sorted(maps.Keys(properties)) {
		text += golden.Row("`"+field+"`", p.describeType(properties[field]), p.fieldComment(name, field))
	}
	return docLink.ReplaceAllString(text, "$1$2")
}

// docLink matches a Go doc link such as [Node], but not a Markdown link.
var docLink = regexp.MustCompile(`\[([\w.]+)\]([^(])`)

// fieldComment returns the comment of the field with a JSON name, also searching embedded structs.
func (p methodPage) fieldComment(structName, jsonName string) string {
	pkg, _, _ := strings.Cut(structName, ".")
	inherited := ""
	for _, field := range p.sources[structName].fields {
		if field.Tag != nil {
			tag := reflect.StructTag(strings.Trim(field.Tag.Value, "`")).Get("json")
			if name, _, _ := strings.Cut(tag, ","); name == jsonName {
				return field.Doc.Text() + field.Comment.Text()
			}
		} else if embedded, ok := field.Type.(*ast.Ident); ok && len(field.Names) == 0 {
			inherited += p.fieldComment(pkg+"."+embedded.Name, jsonName)
		}
	}
	return inherited
}

func (p methodPage) describeType(s jsonSchema) string {
	switch {
	case s.Ref != "":
		return p.linkType(s.typeName())
	case s.Items != nil:
		return "list of " + p.describeType(*s.Items)
	case s.AdditionalProperties != nil && s.Properties == nil:
		return "map of " + p.describeType(*s.AdditionalProperties)
	}
	return cmp.Or(s.Format, s.ContentEncoding, s.Type, "any")
}

func (p methodPage) linkType(name string) string {
	if name == "api.None" {
		return "`{}`"
	}
	if _, documented := p.sources[name]; !documented {
		return "`" + name + "`"
	}
	if _, seen := p.linked[name]; !seen {
		p.linked[name] = "" // ends the recursion if the type refers to itself
		p.linked[name] = p.renderStruct(name)
	}
	return fmt.Sprintf("[%s](#%s)", strings.TrimPrefix(name, "api."), strings.ToLower(strings.ReplaceAll(name, ".", "")))
}

// TestMethodReference checks that methods.txt and docs/reference/methods.md match the registered methods.
func TestMethodReference(t *testing.T) {
	t.Parallel()
	operations, schemas := loadOpenAPI(t)
	p := methodPage{schemas: schemas, sources: map[string]structSource{}, linked: map[string]string{}}
	parseStructs(t, "api", p.sources)
	parseStructs(t, "placement", p.sources)

	var table, page strings.Builder
	lastGroup := ""
	for _, route := range slices.Sorted(maps.Keys(operations)) {
		fmt.Fprintf(&table, "%s %s\n", route, operations[route].Action)
		if group, _, _ := strings.Cut(route, "/"); group != lastGroup {
			lastGroup = group
			fmt.Fprintf(&page, "\n## %s\n", group)
		}
		page.WriteString(p.renderMethod(route, operations[route]))
	}
	page.WriteString("\n## Types\n")
	for _, name := range slices.Sorted(maps.Keys(p.linked)) {
		fmt.Fprintf(&page, "\n### %s\n%s", name, p.linked[name])
	}
	golden.Check(t, "methods.txt", table.String())
	golden.CheckPage(t, "../docs/reference/methods.md", page.String())
}
