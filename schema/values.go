package schema

import (
	"embed"
	"fmt"
	"reflect"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"

	"cuelang.org/go/cue"
	"cuelang.org/go/cue/ast"
	"cuelang.org/go/cue/build"
	"cuelang.org/go/cue/cuecontext"
	cueerrors "cuelang.org/go/cue/errors"
	"cuelang.org/go/cue/parser"
	"cuelang.org/go/cue/token"
)

//go:embed *.cue
var definitionFiles embed.FS

// definitionNames lists the embedded CUE files.
var definitionNames = []string{"names.cue", "module.cue", "manifest.cue", "declaration.cue", "job.cue", "report.cue", "mesh.cue"}

// cueEngine is a cue.Context with the compiled definitions. A cue.Context is not safe for concurrent use and
// retains every field name it sees. Each engine therefore serves one parse at a time, and is discarded after
// maxEngineUses documents to bound memory.
type cueEngine struct {
	ctx    *cue.Context
	root   cue.Value
	byName map[string]cue.Value
	uses   int
}

const maxEngineUses = 2000

// idleEngines returns the pool of idle CUE evaluators, which holds at most one per processor.
var idleEngines = sync.OnceValue(func() chan *cueEngine { return make(chan *cueEngine, runtime.GOMAXPROCS(0)) })

func acquireCUEEngine() *cueEngine {
	select {
	case e := <-idleEngines():
		return e
	default:
		return newCUEEngine()
	}
}

func (e *cueEngine) returnToPool() {
	if e.uses++; e.uses >= maxEngineUses {
		return
	}
	select {
	case idleEngines() <- e:
	default:
	}
}

// newCUEEngine compiles the embedded CUE definitions. By default it discards their comments; the
// documentation generator passes a parser option to keep them.
func newCUEEngine(options ...parser.Option) *cueEngine {
	ctx := cuecontext.New()
	instance := build.NewContext().NewInstance("", nil)
	for _, name := range definitionNames {
		text, err := definitionFiles.ReadFile(name)
		if err == nil {
			err = addCUEFile(instance, name, text, options)
		}
		if err != nil {
			panic(fmt.Sprintf("schema: parse embedded CUE file %s: %v", name, err))
		}
	}
	root := ctx.BuildInstance(instance)
	if err := root.Err(); err != nil {
		panic(fmt.Sprintf("schema: compile embedded CUE definitions: %v", err))
	}
	return &cueEngine{ctx: ctx, root: root, byName: make(map[string]cue.Value)}
}

func addCUEFile(instance *build.Instance, name string, text []byte, options []parser.Option) error {
	file, err := parser.ParseFile(name, text, options...)
	if err != nil {
		return err
	}
	if err := instance.AddSyntax(file); err != nil {
		return err
	}
	return nil
}

func (e *cueEngine) lookupDefinition(name string) cue.Value {
	v, ok := e.byName[name]
	if !ok {
		v = e.root.LookupPath(cue.MakePath(cue.Def(name)))
		if err := v.Err(); err != nil {
			panic(fmt.Sprintf("schema: look up CUE definition #%s: %v", name, err))
		}
		e.byName[name] = v
	}
	return v
}

// checkValues validates every object in the document against its CUE definition. Go code chooses which
// definition applies to each object. Letting CUE try every alternative would be slower, and its errors would
// have no position.
func (c *checker) checkValues() {
	if c.root.rejected || (c.document == documentReport && isOrdinaryReport(c.root)) {
		return
	}
	c.engine = acquireCUEEngine()
	defer func() { c.engine.returnToPool(); c.engine = nil }()
	c.checkAgainstDefinition(c.root, shapes()[c.document], "", c.document)
}

// checkedSeparately holds the types that are validated against their own CUE definition instead of as part of
// the enclosing object.
var checkedSeparately = map[reflect.Type]bool{
	reflect.TypeFor[Manifest](): true, reflect.TypeFor[Resource](): true, reflect.TypeFor[Artifact](): true,
	reflect.TypeFor[Requirement](): true, reflect.TypeFor[Claim](): true, reflect.TypeFor[OwnSecret](): true,
	reflect.TypeFor[MeshRepository](): true, reflect.TypeFor[MeshNode](): true, reflect.TypeFor[MeshAssignment](): true,
	reflect.TypeFor[MeshPlacement](): true, reflect.TypeFor[MeshEnvironment](): true, reflect.TypeFor[MeshPool](): true,
	reflect.TypeFor[MeshQuota](): true, reflect.TypeFor[MeshShare](): true, reflect.TypeFor[MeshSharedHost](): true,
	reflect.TypeFor[MeshDomain](): true, reflect.TypeFor[MeshCount](): true, reflect.TypeFor[MeshConfig](): true,
	reflect.TypeFor[MeshEnvFile](): true, reflect.TypeFor[MeshSecret](): true, reflect.TypeFor[MeshPassword](): true,
	reflect.TypeFor[MeshAddressList](): true, reflect.TypeFor[MeshForwardAuth](): true, reflect.TypeFor[MeshPath](): true,
	reflect.TypeFor[MeshGrant](): true, reflect.TypeFor[MeshTrust](): true, reflect.TypeFor[MeshMirror](): true,
	reflect.TypeFor[MeshWebhook](): true, reflect.TypeFor[MeshRole](): true, reflect.TypeFor[MeshOperator](): true,
	reflect.TypeFor[MeshGroup](): true,
}

// definitionNameFor returns the name of the CUE definition that validates the JSON object n.
//
// It returns "" if n lacks the field that selects a definition. A resource needs a known "type", an artifact
// needs a known "kind", and a claim needs a role, port or device.
func definitionNameFor(n *jsonNode, s *jsonShape, doc documentKind) string {
	switch s.goType {
	case reflect.TypeFor[Resource]():
		kind := n.objectField("type")
		if kind == nil {
			return ""
		}
		inModule := doc == documentModule
		switch kind.text {
		case TypeDirectory:
			return "Directory"
		case TypeFile:
			if doc != documentDeclaration {
				return "ModuleFile"
			}
			return "File"
		case TypeArchive:
			return map[bool]string{true: "ModuleArchive", false: "Archive"}[inModule]
		case TypeContainer:
			return map[bool]string{true: "ModuleContainer", false: "Container"}[inModule]
		case TypeJob:
			return map[bool]string{true: "ModuleJob", false: "JobResource"}[inModule]
		case TypeService:
			return "Service"
		case TypeVM:
			if inModule {
				return "ModuleVM"
			}
		}
		return ""
	case reflect.TypeFor[Artifact]():
		if kind := n.objectField("kind"); kind != nil {
			return map[string]string{KindImage: "Image", KindBundle: "Bundle",
				KindArchive: "ArchiveArtifact", KindUpstream: "UpstreamArtifact"}[kind.text]
		}
		return ""
	case reflect.TypeFor[Claim]():
		switch {
		case n.kind == '"' || n.objectField("role") != nil:
			return "RoleClaim"
		case n.objectField("port") != nil:
			return "PortClaim"
		case n.objectField("device") != nil:
			return "DeviceClaim"
		}
		return ""
	}
	return s.goType.Name()
}

// checkAgainstDefinition validates n against its CUE definition, and then each nested object that has a
// definition of its own (see checkedSeparately).
func (c *checker) checkAgainstDefinition(n *jsonNode, s *jsonShape, path string, doc documentKind) {
	if s.goType == reflect.TypeFor[Manifest]() {
		doc = documentManifest
	}
	if doc == documentMesh {
		c.checkMeshEntrySize(n, s)
	}
	var nestedChecks []func()
	expr := c.toCUEExpr(n, s, path, doc, &nestedChecks, true)
	if name := definitionNameFor(n, s, doc); name != "" {
		definition := c.engine.lookupDefinition(name)
		err := c.engine.ctx.BuildExpr(expr).Unify(definition).Validate(cue.Concrete(true), cue.All())
		if err != nil {
			c.fallbackError = truncate(err.Error())
			for _, cueErr := range cueerrors.Errors(err) {
				c.addCUEError(cueErr, n, path, definition)
			}
			c.checkRequiredFields(n, s, path, definition)
		}
	}
	for _, check := range nestedChecks {
		check()
	}
}

// checkRequiredFields records an error for each missing required field. The check is done in Go because CUE
// does not report missing fields when another value is invalid.
func (c *checker) checkRequiredFields(n *jsonNode, s *jsonShape, path string, definition cue.Value) {
	if s.kind == shapeObject && n.kind == '{' {
		fields, err := definition.Fields(cue.Optional(true))
		if err != nil {
			return
		}
		for fields.Next() {
			name := fields.Selector().Unquoted()
			if fields.FieldType()&cue.RequiredConstraint == 0 || slices.ContainsFunc(n.children, func(child *jsonNode) bool { return isIntendedAsField(child, name) }) {
				continue
			}
			message := "missing"
			if wanted := expectedValueText(fields.Value()); wanted != "" {
				message += "; it must be " + wanted
			}
			c.errs.add(n.start, appendJSONPath(path, name), "%s", message)
		}
	}
	for i, child := range n.children {
		inner, step := s.elem, any(i)
		if n.kind == '{' {
			step = child.key
		}
		if s.kind == shapeObject {
			inner = s.fields[child.key]
		}
		if child.rejected || inner == nil || checkedSeparately[inner.goType] {
			continue
		}
		if next, badKey := childConstraint(definition, step); !badKey {
			c.checkRequiredFields(child, inner, appendJSONPath(path, step), next)
		}
	}
}

// isIntendedAsField reports whether the user probably meant child to be the named field. It accepts the exact
// name, a misspelling, or the equivalent from another document type ("image" for "artifact").
//
// This avoids reporting one mistake twice, as both a wrong name and a missing field.
func isIntendedAsField(child *jsonNode, name string) bool {
	if child.key == name {
		return true
	}
	payload := []string{"artifact", "source", "digest", "image", "sealed", "content"}
	return child.rejected && (closestName(child.key, []string{name}) != "" ||
		(slices.Contains(payload, child.key) && slices.Contains(payload, name)))
}

// toCUEExpr converts the JSON value n to a CUE expression. It omits values that have already failed
// validation.
//
// It also omits nested objects that have their own CUE definition. For each such object, it appends a
// validation function to nestedChecks.
func (c *checker) toCUEExpr(n *jsonNode, s *jsonShape, path string, doc documentKind, nestedChecks *[]func(), isRoot bool) ast.Expr {
	if !isRoot && checkedSeparately[s.goType] {
		*nestedChecks = append(*nestedChecks, func() { c.checkAgainstDefinition(n, s, path, doc) })
		return nil
	}
	switch n.kind {
	case '"':
		if s.kind == shapeObject && s.shorthand {
			return ast.NewStruct(&ast.Field{Label: ast.NewString(s.names[0]), Value: ast.NewString(n.text)})
		}
		return ast.NewString(n.text)
	case '0':
		return cueNumberLiteral(n.text)
	case 't', 'f':
		return ast.NewBool(n.kind == 't')
	case '[':
		list := &ast.ListLit{}
		if s.kind == shapeAny {
			return list
		}
		for i, child := range n.children {
			if child.rejected {
				list.Elts = append(list.Elts, ast.NewIdent("_"))
			} else if e := c.toCUEExpr(child, s.elem, appendJSONPath(path, i), doc, nestedChecks, false); e != nil {
				list.Elts = append(list.Elts, e)
			}
		}
		return list
	case '{':
		object := &ast.StructLit{}
		if s.kind == shapeAny {
			return object
		}
		for _, child := range n.children {
			childShape := s.elem
			if s.kind == shapeObject {
				childShape = s.fields[child.key]
			}
			if child.rejected || childShape == nil {
				continue
			}
			if isAddressList(s, child) { // checked in Go, which is much quicker
				object.Elts = append(object.Elts, &ast.Field{Label: ast.NewString(child.key), Value: &ast.ListLit{}})
				continue
			}
			if e := c.toCUEExpr(child, childShape, appendJSONPath(path, child.key), doc, nestedChecks, false); e != nil {
				object.Elts = append(object.Elts, &ast.Field{Label: ast.NewString(child.key), Value: e})
			}
		}
		return object
	}
	return ast.NewNull()
}

func cueNumberLiteral(text string) ast.Expr {
	digits, negative := strings.CutPrefix(text, "-")
	kind := token.INT
	if strings.ContainsAny(digits, ".eE") {
		// Round to float64, as other JSON parsers do, so that CUE never has to evaluate a huge exponent.
		kind = token.FLOAT
		value, _ := strconv.ParseFloat(digits, 64)
		digits = strconv.FormatFloat(value, 'e', -1, 64)
	}
	var e ast.Expr = ast.NewLit(kind, digits)
	if negative {
		e = &ast.UnaryExpr{Op: token.SUB, X: e}
	}
	return e
}

// addCUEError records err at the source position of the offending value. The message comes from the @expect
// attribute in the CUE definition.
func (c *checker) addCUEError(err cueerrors.Error, base *jsonNode, path string, definition cue.Value) {
	at, constraint, exists, badKey := base, definition, true, false
	for _, label := range err.Path() {
		if unquoted, e := strconv.Unquote(label); e == nil {
			label = unquoted
		}
		var step any = label
		index, e := strconv.Atoi(label)
		if e == nil && at.kind == '[' {
			step = index
		}
		if at.kind != '"' { // if the user wrote a string as shorthand for an object, report the error at that string
			path = appendJSONPath(path, step)
			if exists {
				at, exists = at.lookupPath(step)
			}
		}
		if constraint, badKey = childConstraint(constraint, step); badKey {
			break // the key itself is invalid, so the schema has no constraints for the rest of the path
		}
	}
	format, args := err.Msg()
	message := fmt.Sprintf(format, args...)
	wanted := expectedValueText(constraint)
	switch {
	case !exists: // checkRequiredFields reports missing fields
	case badKey:
		if expected := attributeText(constraint, "key"); expected != "" {
			c.errs.add(at.keyStart, path, "%s is not %s", quote(at.key), expected)
		}
	case wanted != "":
		c.errs.add(at.start, path, "must be %s, not %s%s", wanted, describeValue(at), suggestionSuffix(c.suggestRestartPolicy(at)))
	default:
		c.errs.add(at.start, path, "%s", truncate(message))
	}
}

// childConstraint returns the CUE constraint on a field or list element of v. The badKey result is true if v
// does not allow the field.
func childConstraint(v cue.Value, step any) (next cue.Value, badKey bool) {
	selectors := []cue.Selector{cue.AnyIndex}
	if name, ok := step.(string); ok {
		label := cue.Str(name)
		selectors = []cue.Selector{label.Required(), label.Optional(), label, cue.AnyString}
	}
	for _, selector := range selectors {
		if next = v.LookupPath(cue.MakePath(selector)); next.Exists() {
			return next, false
		}
	}
	return v, true
}

// expectedValueText returns a CUE field's @expect attribute, which describes the field's valid values. If the
// field has none, it uses the attribute of the definition that the field refers to.
func expectedValueText(v cue.Value) string {
	if text := attributeText(v, "expect"); text != "" {
		return text
	}
	if root, path := v.ReferencePath(); root.Exists() {
		return attributeText(root.LookupPath(path), "expect")
	}
	return ""
}

// attributeText returns the text of a field's @name("…") attribute, or "".
func attributeText(v cue.Value, name string) string {
	found := v.Attribute(name)
	if found.Err() != nil {
		return ""
	}
	text, err := found.String(0)
	if err != nil {
		return ""
	}
	return text
}

// describeValue formats n for an error message. It truncates scalars and never prints the contents of objects
// or lists.
func describeValue(n *jsonNode) string {
	switch n.kind {
	case '"':
		return quote(n.text)
	case '0':
		return truncate(n.text)
	case 't':
		return "true"
	case 'f':
		return "false"
	}
	return kindName(n.kind)
}
