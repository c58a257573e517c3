package reconcile

import (
	"cmp"
	"encoding/json"
	"go/ast"
	"go/parser"
	"go/token"
	"maps"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/test/golden"
	"github.com/mesh-control/mesh/reconcile/internal/contract/apidoc"
)

// enums gives the values of each enumerated field. An entry that names a constant stands for every value in its
// const block; any other entry is a value.
var enums = map[string][]string{
	"api.Assignment.origin":             {"inventory.OriginHand"},
	"api.AuditRecord.outcome":           {"extension.AuditDone", "FORBIDDEN"},
	"api.Batch.state":                   {"api.BatchPending"},
	"api.Build.state":                   {"builds.stateQueued", "schema.OutcomeBuilt"},
	"api.Catalogue.state":               {"api.CatalogueOK"},
	"api.Certificate.source":            {"api.CertificateFromMesh"},
	"api.Command.state":                 {"command.StatePending"},
	"api.Environment.auto":              {"api.AutoOff"},
	"api.Error.code":                    {"api.CodeInternal"},
	"api.Finding.severity":              {"extension.SeverityInfo"},
	"api.GraphEdge.state":               {"api.EdgeResolved"},
	"api.Job.trigger":                   {"api.TriggerManual"},
	"api.JobRun.state":                  {"api.JobPending"},
	"api.JobRun.trigger":                {"api.TriggerManual"},
	"api.ModuleHealth.health":           {"api.HealthLive"},
	"api.ModuleOverviewIn.health":       {"api.HealthLive"},
	"api.ModuleSummary.health":          {"api.HealthLive"},
	"api.Node.state":                    {"api.NodeApplied", ""}, // nodes/label returns no state
	"api.NodeModule.state":              {"api.NodeModuleRunning"},
	"api.NodePush.state":                {"api.NodeApplied", "api.PushWaiting"},
	"api.Problem.stage":                 {"api.StageBuild"},
	"api.ProvenanceCheck.state":         {"api.ProvenanceVerified"},
	"api.RegistryCopy.state":            {"api.CopyDone"},
	"api.Release.kind":                  {"api.ReleaseDeploy"},
	"api.Release.state":                 {"api.ReleaseQueued"},
	"api.ReleaseIn.kind":                {"api.ReleaseDeploy"},
	"api.ReleasePlan.kind":              {"api.ReleaseDeploy"},
	"api.ReleaseStep.kind":              {"api.StepJob"},
	"api.ReleaseStep.state":             {"api.StepPending"},
	"api.Replica.state":                 {"api.ReplicaReady"},
	"api.Repository.auto":               {"api.AutoOff"},
	"api.RepositoryAutoIn.mode":         {"api.AutoOff", ""},
	"api.RepositoryCredentialInfo.kind": {"api.CredentialToken"},
	"api.RepositoryCredentialOut.kind":  {"api.CredentialToken"},
	"api.Reservation.state":             {"api.ReservationQueued"},
	"api.Retention.state":               {"api.RetentionDone"},
	"api.Rollout.state":                 {"api.RolloutDone"},
	"api.Session.method":                {"api.SessionByLink"},
	"api.StateChange.action":            {"api.StateAdd"},
	"api.Tenant.state":                  {"api.TenantActive"},
	"api.UsageHistoryIn.range":          {"api.RangeHour"},
	"schema.Fault.reason":               {"schema.FaultOther"},
}

// apiSource holds the comments and constants in the source of the API's types.
type apiSource struct {
	methods map[string]string   // by route
	docs    map[string]string   // by type or field, named as in [apidoc.Docs]
	embeds  map[string][]string // the structs that each struct embeds
	blocks  map[string][]string // for each string constant, the values of its const block
}

func parseAPISource(t *testing.T) apiSource {
	t.Helper()
	s := apiSource{map[string]string{}, map[string]string{}, map[string][]string{}, map[string][]string{}}
	for _, dir := range []string{
		"api", "placement", "command", "extension", "internal/artifacts/builds", "internal/model/inventory", "../schema",
	} {
		names, err := filepath.Glob(dir + "/*.go")
		if err != nil {
			t.Fatal(err)
		}
		for _, name := range slices.DeleteFunc(names, func(name string) bool { return strings.HasSuffix(name, "_test.go") }) {
			file, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.ParseComments)
			if err != nil {
				t.Fatal(err)
			}
			for _, declaration := range file.Decls {
				if general, ok := declaration.(*ast.GenDecl); ok {
					s.addDeclaration(file.Name.Name+".", general)
				}
			}
		}
	}
	return s
}

func (s apiSource) addDeclaration(pkg string, declaration *ast.GenDecl) {
	var constants, values []string
	for _, spec := range declaration.Specs {
		switch spec := spec.(type) {
		case *ast.TypeSpec:
			if structure, ok := spec.Type.(*ast.StructType); ok {
				s.docs[pkg+spec.Name.Name] = cmp.Or(spec.Doc, declaration.Doc).Text()
				s.addFields(pkg, pkg+spec.Name.Name, structure)
			}
		case *ast.ValueSpec:
			if len(spec.Values) != 1 {
				continue
			}
			if value, ok := stringLiteral(spec.Values[0]); ok && declaration.Tok == token.CONST {
				constants, values = append(constants, pkg+spec.Names[0].Name), append(values, value)
			}
			if call, ok := spec.Values[0].(*ast.CompositeLit); ok && pkg == "api." && len(call.Elts) == 4 { // an api.Call
				group, _ := stringLiteral(call.Elts[0])
				method, _ := stringLiteral(call.Elts[1])
				doc := spec.Doc.Text() + spec.Comment.Text()
				if !declaration.Lparen.IsValid() {
					doc = declaration.Doc.Text()
				}
				s.methods[group+"/"+method] = methodDescription(spec.Names[0].Name, doc)
			}
		}
	}
	for _, name := range constants {
		s.blocks[name] = values
	}
}

func (s apiSource) addFields(pkg, owner string, structure *ast.StructType) {
	for _, field := range structure.Fields.List {
		if field.Tag != nil {
			name, _, _ := strings.Cut(reflect.StructTag(strings.Trim(field.Tag.Value, "`")).Get("json"), ",")
			s.docs[owner+"."+name] = field.Doc.Text() + field.Comment.Text()
			continue
		}
		if len(field.Names) > 0 {
			continue
		}
		switch embedded := field.Type.(type) {
		case *ast.Ident:
			s.embeds[owner] = append(s.embeds[owner], pkg+embedded.Name)
		case *ast.SelectorExpr:
			s.embeds[owner] = append(s.embeds[owner], embedded.X.(*ast.Ident).Name+"."+embedded.Sel.Name)
		}
	}
}

func stringLiteral(expr ast.Expr) (string, bool) {
	if keyed, ok := expr.(*ast.KeyValueExpr); ok {
		expr = keyed.Value
	}
	literal, ok := expr.(*ast.BasicLit)
	if !ok || literal.Kind != token.STRING {
		return "", false
	}
	value, err := strconv.Unquote(literal.Value)
	return value, err == nil
}

// methodDescription turns "NodeList lists the nodes." into "Lists the nodes.", because HTTP clients do not see
// the Go name.
func methodDescription(name, doc string) string {
	if doc = plainText(strings.TrimPrefix(doc, name+" ")); doc == "" {
		return ""
	}
	return strings.ToUpper(doc[:1]) + doc[1:]
}

// docLink matches a Go doc link such as [Node], but not a Markdown link.
var docLink = regexp.MustCompile(`\[([\w.]+)\]([^(]|$)`)

// plainText removes a comment's doc links, and the line breaks within its paragraphs.
func plainText(comment string) string {
	paragraphs := strings.Split(strings.TrimSpace(docLink.ReplaceAllString(comment, "$1$2")), "\n\n")
	for i, paragraph := range paragraphs {
		if !strings.HasPrefix(paragraph, " ") && !strings.HasPrefix(paragraph, "\t") { // not a list or code
			paragraphs[i] = strings.ReplaceAll(paragraph, "\n", " ")
		}
	}
	return strings.Join(paragraphs, "\n\n")
}

// fieldKey returns the name of a struct's field, which an embedded struct may declare, or "".
func (s apiSource) fieldKey(structName, jsonName string) string {
	if _, ok := s.docs[structName+"."+jsonName]; ok {
		return structName + "." + jsonName
	}
	for _, embedded := range s.embeds[structName] {
		if key := s.fieldKey(embedded, jsonName); key != "" {
			return key
		}
	}
	return ""
}

// enumValues returns the sorted values of an enumerated field, or nil for any other field.
func (s apiSource) enumValues(t *testing.T, field string) (all []string) {
	t.Helper()
	for _, entry := range enums[field] {
		values := s.blocks[entry]
		if values == nil && strings.Contains(entry, ".") {
			t.Errorf("enums: there is no constant %s", entry)
		} else if values == nil {
			values = []string{entry}
		}
		all = append(all, values...)
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// checkEmbeddedDocs checks that docs.json has the current comments of everything in the OpenAPI document.
func (s apiSource) checkEmbeddedDocs(t *testing.T, operations map[string]operation, schemas map[string]jsonSchema) {
	t.Helper()
	docs := apidoc.Docs{Methods: map[string]string{}, Descriptions: map[string]string{}, Enums: map[string][]string{}}
	for route, op := range operations {
		input := op.Body.Content["application/json"].Schema
		docs.Methods[route] = cmp.Or(s.methods[route], plainText(s.docs[input.typeName()]))
	}
	var fields []string
	for name, schema := range schemas {
		keys := []string{name}
		for property := range schema.Properties {
			keys = append(keys, s.fieldKey(name, property))
		}
		for _, key := range keys {
			if text := plainText(s.docs[key]); text != "" {
				docs.Descriptions[key] = text
			}
		}
		fields = append(fields, keys...)
	}
	for field := range enums {
		docs.Enums[field] = s.enumValues(t, field)
	}
	for _, field := range slices.AppendSeq(slices.Collect(maps.Keys(apidoc.RequiredInRequests)), maps.Keys(enums)) {
		if !slices.Contains(fields, field) {
			t.Errorf("no method uses the field %s: remove it from enums or apidoc.RequiredInRequests", field)
		}
	}
	text, err := json.MarshalIndent(docs, "", "  ")
	if err != nil {
		t.Fatal(err)
	}
	golden.Check(t, "internal/contract/apidoc/docs.json", string(text)+"\n")
}
