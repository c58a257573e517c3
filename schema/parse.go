package schema

import (
	"cmp"
	jsonv1 "encoding/json"
	"encoding/json/v2"
	"reflect"
)

// documentKind identifies the type of document being parsed.
type documentKind int

const (
	documentModule documentKind = iota
	documentManifest
	documentDeclaration
	documentJob
	documentResult
	documentReport
	documentMesh
)

var documentTypes = [...]reflect.Type{
	reflect.TypeFor[Module](), reflect.TypeFor[Manifest](), reflect.TypeFor[Declaration](),
	reflect.TypeFor[Job](), reflect.TypeFor[Result](), reflect.TypeFor[Report](),
	reflect.TypeFor[Mesh](),
}

// ParseModule parses and validates a module.json. file is used only in error messages.
func ParseModule(file string, data []byte) (*Module, error) {
	return parseDocument(file, toUTF8(data), documentModule, func(c *checker, m *Module) {
		m.convertHostNames()
		c.checkModule(m)
	})
}

// ParseManifest reads a built manifest.
func ParseManifest(file string, data []byte) (*Manifest, error) {
	return parseDocument(file, data, documentManifest, (*checker).checkManifest)
}

// ParseDeclaration reads a node's declaration. Hash and signature are not verified here.
func ParseDeclaration(file string, data []byte) (*Declaration, error) {
	return parseDocument(file, data, documentDeclaration, (*checker).checkDeclaration)
}

// ParseJob reads a build request.
func ParseJob(file string, data []byte) (*Job, error) {
	return parseDocument(file, data, documentJob, (func(*checker, *Job))(nil))
}

// ParseResult parses a build result. An embedded manifest is validated as by [ParseManifest].
func ParseResult(file string, data []byte) (*Result, error) {
	return parseDocument(file, data, documentResult, (*checker).checkBuildResult)
}

// ParseReport reads a host's report.
func ParseReport(file string, data []byte) (*Report, error) {
	return parseDocument(file, data, documentReport, (func(*checker, *Report))(nil))
}

// ParseMesh reads a mesh.json.
func ParseMesh(file string, data []byte) (*Mesh, error) {
	return parseDocument(file, toUTF8(data), documentMesh, func(c *checker, m *Mesh) {
		m.convertHostNames()
		c.checkMeshFile(m)
	})
}

// parseDocument scans data, checks its structure and values, decodes it into a T, and calls validate for the
// semantic checks. Each step skips the values that earlier steps rejected.
func parseDocument[T any](file string, data []byte, doc documentKind, validate func(*checker, *T)) (*T, error) {
	limit := scanLimits{bytes: maxDocumentBytes, items: maxItems}
	if doc == documentModule {
		limit = scanLimits{bytes: maxModuleBytes, items: maxModuleItems}
	}
	if doc == documentMesh {
		limit.values = maxMeshValues
	}
	found := &errorCollector{}
	root := scanJSON(data, limit, found)
	if root == nil {
		return nil, found.errorsWithPositions(file, data)
	}
	c := &checker{document: doc, errs: found, root: root}
	c.checkShape(root, shapes()[doc], doc)
	c.checkValues()
	value := new(T)
	if !root.rejected {
		err := json.Unmarshal(data, value, jsonv1.DefaultOptionsV1(), json.MatchCaseInsensitiveNames(false))
		switch {
		case err == nil && validate != nil:
			validate(c, value)
		case err != nil:
			c.fallbackError = cmp.Or(c.fallbackError, truncate(err.Error()))
		}
	}
	if len(found.list) == 0 && c.fallbackError != "" {
		found.add(root.start, "", "%s", c.fallbackError)
	}
	if err := found.errorsWithPositions(file, data); err != nil {
		return nil, err
	}
	return value, nil
}
