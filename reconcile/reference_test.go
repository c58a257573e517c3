package reconcile

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/test/golden"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/access/iam"
)

// operation is a method as /api/openapi.json describes it.
type operation struct {
	Action    string                  `json:"x-mesh-action"`
	Kind      string                  `json:"x-mesh-kind"`
	Owner     string                  `json:"x-mesh-owner"`
	Resources []string                `json:"x-mesh-resources"`
	Validated bool                    `json:"x-mesh-validated"`
	Own       bool                    `json:"x-mesh-own"`
	Security  []any                   `json:"security"`
	Headers   []struct{ Name string } `json:"parameters"`
	Body      struct {
		Content map[string]struct{ Schema jsonSchema }
	} `json:"requestBody"`
	Responses map[string]struct {
		Content map[string]struct{ Schema jsonSchema }
	}
}

// refusesIdempotencyKey reports whether op is a mutation that cannot be repeated safely with a key.
func (op operation) refusesIdempotencyKey() bool {
	return op.Kind == api.Mutation && !slices.Contains(op.Headers, struct{ Name string }{"Idempotency-Key"})
}

type jsonSchema struct {
	Ref                           string `json:"$ref"`
	Type, Format, ContentEncoding string
	AnyOf                         []jsonSchema // a type, followed by null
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

// methodPage renders the API reference page: the methods, followed by the types that they use.
type methodPage struct {
	schemas map[string]jsonSchema
	source  apiSource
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
	text := "\n### " + route + "\n"
	if description := p.source.methods[route]; description != "" {
		text += "\n" + description + "\n"
	}
	kind := op.Kind
	if op.refusesIdempotencyKey() {
		kind += ", **no idempotency key**"
	}
	text += fmt.Sprintf("\nKind: %s. %s. Returns %s.\n", kind, access, response)
	if input := op.Body.Content["application/json"].Schema; input.typeName() != "api.None" {
		text += p.renderStruct(input.typeName())
	}
	return text
}

func (p methodPage) renderStruct(name string) string {
	text := "\n" + p.source.docs[name] + golden.Header("Field", "Type", "Notes")
	properties := p.schemas[name].Properties
	for _, field := range slices.Sorted(maps.Keys(properties)) {
		text += golden.Row("`"+field+"`", p.describeType(properties[field]), p.source.docs[p.source.fieldKey(name, field)])
	}
	return docLink.ReplaceAllString(text, "$1$2")
}

func (p methodPage) describeType(s jsonSchema) string {
	switch {
	case s.Ref != "":
		return p.linkType(s.typeName())
	case s.AnyOf != nil:
		return p.describeType(s.AnyOf[0]) + " or null"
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
	if !strings.HasPrefix(name, "api.") && !strings.HasPrefix(name, "placement.") {
		return "`" + name + "`"
	}
	if _, seen := p.linked[name]; !seen {
		p.linked[name] = "" // ends the recursion if the type refers to itself
		p.linked[name] = p.renderStruct(name)
	}
	return fmt.Sprintf("[%s](#%s)", strings.TrimPrefix(name, "api."), strings.ToLower(strings.ReplaceAll(name, ".", "")))
}

// TestMethodReference checks that methods.txt, docs/reference/methods.md and the OpenAPI document's
// descriptions match the registered methods, and that their fields are described.
func TestMethodReference(t *testing.T) {
	t.Parallel()
	operations, schemas := loadOpenAPI(t)
	p := methodPage{schemas: schemas, source: parseAPISource(t), linked: map[string]string{}}
	p.source.addDefaultDescriptions(t, schemas)
	p.source.checkFieldsAreDescribed(t, operations, schemas)
	p.source.checkEmbeddedDocs(t, operations, schemas)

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
