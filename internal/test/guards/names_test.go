package guards

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/mesh-control/mesh/internal/test/golden"
)

// supportedPackages are the packages for plugins and API clients. Only these may export new names.
var supportedPackages = []string{
	"controller", "reconcile/api", "reconcile/apiclient", "reconcile/command", "reconcile/extension", "reconcile/placement",
	"reconcile/reconciletest", "reconcile/simulator", "schema",
}

// unavoidableNames lists the names that the other public packages have gained since release 0.5, by the reason why they cannot be
// internal.
var unavoidableNames = map[string]string{
	"options, which another package passes in a released struct":         `reconcile.Config.Soak reconcile.File.Soak reconcile.ResumeInput.Recovers`,
	"inputs of a released pure function, which another package fills in": `catalogue.ManifestFacts.Promoted reconcile/compose.Mesh.Protections`,
	"they need the private state of a released client": `builder/clone.Clone.EntriesWithoutSubmodules
		catalogue/source.Client.Descendants catalogue/source.Client.MergeInto
		reconcile/host/engine.Container.Program reconcile/host/engine.Container.StopTimeout reconcile/host/engine.Engine.StopWithin
		reconcile/host/join.Joined.CheckServerPorts`,
	"the installer records declarations too, and has no ports":                   `reconcile/inventory.RecordRoutesOfPartners`,
	"the work queue owns the table, and is below the extensions and their ports": `reconcile/work.LastErrors`,
	"package releases carries out the pushes of delivery, through its released types and on its tables": `
		reconcile/delivery.Delivery.ReadSelected reconcile/delivery.Reviewed.Missed reconcile/delivery.Reviewed.ModulesHash
		reconcile/delivery.ReadAddressMoves reconcile/delivery.AddressMove reconcile/delivery.AddressMove.Consumers
		reconcile/delivery.AddressMove.InvolvedNodes reconcile/delivery.AddressMove.Nodes reconcile/delivery.AddressMove.Provider
		reconcile/delivery.Update.Partners reconcile/delivery.ReadTrouble reconcile/delivery.RequestReports`,
	"no manual shows them, so they may change in any release": `
		reconcile/compose.ProtectedModule reconcile/host/engine.Engine.EnsureBoundVolume
		reconcile/inventory.NewReplica reconcile/inventory.NewReplica.Check reconcile/inventory.NewReplica.Module
		reconcile/inventory.NewReplica.Named reconcile/inventory.NewReplica.Present reconcile/secrets.Config.DeployedManifests`,
}

// Every exported name of a public package must keep working once it is released.
func TestOnlySupportedPackagesExportNewNames(t *testing.T) {
	t.Parallel()
	released := readReleasedNames(t)
	unavoidable := map[string]bool{}
	for _, names := range unavoidableNames {
		for name := range strings.FieldsSeq(names) {
			unavoidable[name] = true
		}
	}
	for importPath := range strings.FieldsSeq(golden.Read(t, publicPackagesFile)) {
		dir, isBelowRoot := strings.CutPrefix(importPath, module)
		if !isBelowRoot {
			dir = "."
		}
		if slices.Contains(supportedPackages, dir) {
			continue
		}
		for _, name := range exportedNames(t, os.DirFS("."), dir) {
			name = dir + "." + name
			switch {
			case released[name]:
			case unavoidable[name]:
				delete(unavoidable, name)
			default:
				t.Errorf("%s is new; unexport it, move it to an internal package, or offer it through reconcile/internal/ports", name)
			}
		}
	}
	for name := range unavoidable {
		t.Errorf("remove the unused exception %q", name)
	}
}

// readReleasedNames reads the names of release 0.5. In the file, a word that ends in a colon starts a package.
func readReleasedNames(t *testing.T) map[string]bool {
	t.Helper()
	names := map[string]bool{}
	var dir string
	for word := range strings.FieldsSeq(golden.Read(t, "internal/test/guards/testdata/names-of-release-0.5.txt")) {
		if next, startsPackage := strings.CutSuffix(word, ":"); startsPackage {
			dir = next
		} else {
			names[dir+"."+word] = true
		}
	}
	return names
}

func TestCompatibilityPageNamesTheSupportedPackages(t *testing.T) {
	t.Parallel()
	_, section, _ := strings.Cut(golden.Read(t, "docs/reference/compatibility.md"), "\n## Go packages\n")
	section, _, _ = strings.Cut(section, "\n## ")
	var named []string
	for _, row := range regexp.MustCompile("(?m)^\\| `([^`]+)` \\|").FindAllStringSubmatch(section, -1) {
		named = append(named, row[1])
	}
	slices.Sort(named)
	if !slices.Equal(named, supportedPackages) {
		t.Errorf("the page names %q, want %q", named, supportedPackages)
	}
}

// packageNames collects the names that a package declares, under any build tag.
type packageNames struct {
	top      []string
	members  map[string][]string // the fields and methods of each type
	embedded map[string][]string // by the embedding type
}

// exportedNames returns the sorted names that the package in dir exports. A field or method is TYPE.NAME.
func exportedNames(t *testing.T, files fs.FS, dir string) (names []string) {
	t.Helper()
	paths, err := fs.Glob(files, path.Join(dir, "*.go"))
	if err != nil {
		t.Fatal(err)
	}
	p := packageNames{members: map[string][]string{}, embedded: map[string][]string{}}
	for _, name := range paths {
		if strings.HasSuffix(name, "_test.go") {
			continue
		}
		source, err := fs.ReadFile(files, name)
		if err != nil {
			t.Fatal(err)
		}
		file, err := parser.ParseFile(token.NewFileSet(), name, source, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		ast.Inspect(file, p.visit)
	}
	for _, name := range p.top {
		if !token.IsExported(name) {
			continue
		}
		names = append(names, name)
		for _, member := range p.membersOf(name, nil) {
			if token.IsExported(member) {
				names = append(names, name+"."+member)
			}
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

func (p *packageNames) visit(node ast.Node) (descend bool) {
	switch node := node.(type) {
	case *ast.File, *ast.GenDecl:
		return true
	case *ast.ValueSpec:
		for _, name := range node.Names {
			p.top = append(p.top, name.Name)
		}
	case *ast.FuncDecl:
		if node.Recv == nil {
			p.top = append(p.top, node.Name.Name)
		} else {
			receiver := typeName(node.Recv.List[0].Type)
			p.members[receiver] = append(p.members[receiver], node.Name.Name)
		}
	case *ast.TypeSpec:
		p.top = append(p.top, node.Name.Name)
		switch definition := node.Type.(type) {
		case *ast.StructType:
			p.addFields(node.Name.Name, definition.Fields)
		case *ast.InterfaceType:
			p.addFields(node.Name.Name, definition.Methods)
		}
	}
	return false
}

func (p *packageNames) addFields(owner string, fields *ast.FieldList) {
	for _, field := range fields.List {
		for _, name := range field.Names {
			p.members[owner] = append(p.members[owner], name.Name)
		}
		if field.Names == nil {
			p.members[owner] = append(p.members[owner], typeName(field.Type))
			p.embedded[owner] = append(p.embedded[owner], typeName(field.Type))
		}
	}
}

// membersOf includes the members that a type gets from the unexported types which it embeds. outer lists the types that embed it.
func (p *packageNames) membersOf(name string, outer []string) []string {
	members := slices.Clone(p.members[name])
	for _, inner := range p.embedded[name] {
		if !token.IsExported(inner) && !slices.Contains(outer, inner) {
			members = append(members, p.membersOf(inner, append(outer, name))...)
		}
	}
	return members
}

// typeName returns T for an expression such as *pkg.T[E].
func typeName(expression ast.Expr) string {
	name, _, _ := strings.Cut(types.ExprString(expression), "[")
	return name[strings.LastIndexAny(name, "*.")+1:]
}

func TestExportedNamesIncludeFieldsAndMethods(t *testing.T) {
	t.Parallel()
	files := fstest.MapFS{
		"p/p_test.go": {Data: []byte("package p; func Test() {}")},
		"p/p.go": {Data: []byte(`package p
			const C, c = 1, 2
			var V = func() { var Local int }
			func F() { type Local int }
			type I interface { M(); m() }
			type S[E any] struct { Field, field E; *io.Reader; inner }
			func (*S[E]) Method() {}
			type inner struct { Promoted int; *inner }
			type hidden struct { Field int }
			func (hidden) Method() {}`)},
	}
	got := strings.Join(exportedNames(t, files, "p"), " ")
	if want := "C F I I.M S S.Field S.Method S.Promoted S.Reader V"; got != want {
		t.Errorf("names = %q, want %q", got, want)
	}
}
