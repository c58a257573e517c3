package schema

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync"
	"time"
)

// jsonShape describes the expected structure of a JSON value: its kind and, for an object, its fields. Shapes
// are derived from the Go types, so every decodable field is covered. The CUE definitions constrain the
// values.
type jsonShape struct {
	kind      shapeKind
	noun      string                // what error messages call the value, such as "an artifact"
	fields    map[string]*jsonShape // for objects: the shape of each field
	names     []string              // JSON field names, in the order of the Go struct
	elem      *jsonShape            // for lists and maps: the shape of the elements
	shorthand bool                  // a bare string is accepted as shorthand for the object
	nullable  bool                  // null is treated as empty, because Go encodes a nil list or map that way
	goType    reflect.Type
}

type shapeKind int

const (
	shapeAny shapeKind = iota
	shapeObject
	shapeMap
	shapeList
	shapeString
	shapeInteger
	shapeNumber
	shapeBoolean
)

func (k shapeKind) String() string {
	return [...]string{"any value", "an object", "an object", "a list", "a string", "an integer", "a number", "true or false"}[k]
}

// acceptsJSONKind reports whether a value of the given JSON kind is valid for k.
func (k shapeKind) acceptsJSONKind(kind jsonKind) bool {
	kinds := [...]string{`nft"0{[`, "{", "{", "[", `"`, "0", "0", "tf"}[k]
	return strings.ContainsRune(kinds, rune(kind))
}

var nouns = map[reflect.Type]string{
	reflect.TypeFor[Module]():          "module.json",
	reflect.TypeFor[Manifest]():        "a manifest",
	reflect.TypeFor[Declaration]():     "a declaration",
	reflect.TypeFor[Job]():             "a job",
	reflect.TypeFor[Result]():          "a result",
	reflect.TypeFor[Report]():          "a report",
	reflect.TypeFor[Provision]():       "a provision",
	reflect.TypeFor[Requirement]():     "a requirement",
	reflect.TypeFor[Claim]():           "a claim",
	reflect.TypeFor[Setting]():         "a setting",
	reflect.TypeFor[Compose]():         "the compose section",
	reflect.TypeFor[Procfile]():        "the procfile section",
	reflect.TypeFor[BuiltCompose]():    "the compose section",
	reflect.TypeFor[ProxyGuard]():      "a proxy's guard",
	reflect.TypeFor[Profile]():         "a profile",
	reflect.TypeFor[BuiltProfile]():    "a profile",
	reflect.TypeFor[DiskImage]():       "a disk image",
	reflect.TypeFor[Artifact]():        "an artifact",
	reflect.TypeFor[OwnSecret]():       "an own secret",
	reflect.TypeFor[Resource]():        "a resource",
	reflect.TypeFor[Sandbox]():         "the sandbox section",
	reflect.TypeFor[Mount]():           "a mount",
	reflect.TypeFor[ContainerFile]():   "a container's file",
	reflect.TypeFor[Ulimit]():          "a ulimit",
	reflect.TypeFor[Port]():            "a port",
	reflect.TypeFor[Route]():           "a route",
	reflect.TypeFor[Limits]():          "limits",
	reflect.TypeFor[Health]():          "a health check",
	reflect.TypeFor[Sealed]():          "a sealed value",
	reflect.TypeFor[Source]():          "a source",
	reflect.TypeFor[Built]():           "a built artifact",
	reflect.TypeFor[BuiltUpstream]():   "an upstream record",
	reflect.TypeFor[HostSection]():     "the host section",
	reflect.TypeFor[DeviceSection]():   "the device section",
	reflect.TypeFor[SiteSection]():     "the site section",
	reflect.TypeFor[CurrentManifest](): "the current manifest",
	reflect.TypeFor[PhaseTime]():       "a phase",
	reflect.TypeFor[BuildError]():      "a build error",
	reflect.TypeFor[ResourceStatus]():  "a resource's status",
	reflect.TypeFor[Agent]():           "the agent",
	reflect.TypeFor[Mesh]():            "mesh.json",
	reflect.TypeFor[MeshRepository]():  "a repository",
	reflect.TypeFor[MeshNode]():        "a node",
	reflect.TypeFor[MeshAssignment]():  "an assignment",
	reflect.TypeFor[MeshPlacement]():   "a placement",
	reflect.TypeFor[MeshOverride]():    "an override",
	reflect.TypeFor[MeshEnvironment](): "an environment",
	reflect.TypeFor[MeshPool]():        "a pool",
	reflect.TypeFor[MeshQuota]():       "a quota",
	reflect.TypeFor[MeshCount]():       "a count",
	reflect.TypeFor[MeshShare]():       "a share",
	reflect.TypeFor[MeshDomain]():      "a domain",
	reflect.TypeFor[MeshSharedHost]():  "a shared host",
	reflect.TypeFor[MeshACME]():        "the ACME settings",
	reflect.TypeFor[MeshDevice]():      "a device",
}

// jsonShapeOf derives the expected JSON structure of the Go type t. It stores its results in cache.
func jsonShapeOf(t reflect.Type, cache map[reflect.Type]*jsonShape) *jsonShape {
	if s := cache[t]; s != nil {
		return s
	}
	s := &jsonShape{goType: t}
	cache[t] = s
	switch {
	case t == reflect.TypeFor[json.RawMessage]():
		return s
	case t == reflect.TypeFor[time.Time](), t == reflect.TypeFor[[]byte]():
		s.kind = shapeString
		return s
	}
	switch t.Kind() {
	case reflect.Pointer:
		delete(cache, t)
		return jsonShapeOf(t.Elem(), cache)
	case reflect.String:
		s.kind = shapeString
	case reflect.Bool:
		s.kind = shapeBoolean
	case reflect.Int, reflect.Int64:
		s.kind = shapeInteger
	case reflect.Float64:
		s.kind = shapeNumber
	case reflect.Slice:
		s.kind, s.elem = shapeList, jsonShapeOf(t.Elem(), cache)
	case reflect.Map:
		s.kind, s.elem = shapeMap, jsonShapeOf(t.Elem(), cache)
	case reflect.Struct:
		s.kind, s.noun = shapeObject, nouns[t]
		s.shorthand = t == reflect.TypeFor[Requirement]() || t == reflect.TypeFor[Claim]() || t == reflect.TypeFor[OwnSecret]()
		s.fields = make(map[string]*jsonShape)
		for field := range t.Fields() {
			name, options, _ := strings.Cut(field.Tag.Get("json"), ",")
			fieldShape := jsonShapeOf(field.Type, cache)
			if !strings.Contains(options, "omit") && (fieldShape.kind == shapeList || fieldShape.kind == shapeMap) {
				copied := *fieldShape
				copied.nullable = true
				fieldShape = &copied
			}
			s.fields[name] = fieldShape
			s.names = append(s.names, name)
		}
	default:
		panic(fmt.Sprintf("schema: no shape for %s", t))
	}
	return s
}

// shapes returns the expected JSON structure of every document type, computed on first use.
var shapes = sync.OnceValue(func() map[documentKind]*jsonShape {
	known := make(map[reflect.Type]*jsonShape)
	return map[documentKind]*jsonShape{
		documentModule:      jsonShapeOf(reflect.TypeFor[Module](), known),
		documentManifest:    jsonShapeOf(reflect.TypeFor[Manifest](), known),
		documentDeclaration: jsonShapeOf(reflect.TypeFor[Declaration](), known),
		documentJob:         jsonShapeOf(reflect.TypeFor[Job](), known),
		documentResult:      jsonShapeOf(reflect.TypeFor[Result](), known),
		documentReport:      jsonShapeOf(reflect.TypeFor[Report](), known),
		documentMesh:        jsonShapeOf(reflect.TypeFor[Mesh](), known),
	}
})

// checker holds the validation state for one document.
type checker struct {
	document      documentKind
	errs          *errorCollector
	root          *jsonNode
	engine        *cueEngine // evaluates the CUE definitions; set only during checkValues
	fallbackError string     // raw CUE or decoding error, reported only if no other error was recorded
}

// checkShape recursively checks that n has the JSON types and field names that s expects. It marks invalid
// values as rejected, so that later validation skips them.
func (c *checker) checkShape(n *jsonNode, s *jsonShape, doc documentKind) {
	if n.rejected || s.kind == shapeAny {
		return
	}
	if !c.checkKind(n, s) {
		n.rejected = true
		return
	}
	switch {
	case n.kind == '[', s.kind == shapeMap && n.kind == '{':
		for _, child := range n.children {
			c.checkShape(child, s.elem, doc)
		}
	case s.kind == shapeObject && n.kind == '{':
		if s.goType == reflect.TypeFor[Manifest]() {
			doc = documentManifest
		}
		fields := c.allowedFields(n, s, doc)
		for _, child := range n.children {
			if child.rejected {
				continue
			}
			if !slices.Contains(fields.allowed, child.key) {
				c.errs.add(child.keyStart, child.path(), "%s", fields.unknownFieldMessage(child.key, func(intended string) string {
					if intended == "artifacts" {
						return c.suggestValue(child, shapes()[documentModule].fields[intended].elem)
					}
					return c.suggestValue(child, s.fields[intended])
				}))
				child.rejected = true
				continue
			}
			if doc == documentModule && s.goType == reflect.TypeFor[Port]() && child.key == "host" && settingReference.MatchString(child.text) {
				continue
			}
			c.checkShape(child, s.fields[child.key], doc)
		}
	}
}

// checkKind reports whether n has the JSON kind that s requires, and records an error if not.
func (c *checker) checkKind(n *jsonNode, s *jsonShape) bool {
	want, ok := s.kind.String(), s.kind.acceptsJSONKind(n.kind)
	if s.shorthand {
		want, ok = "a string or an object", ok || n.kind == '"'
	}
	if ok && s.kind == shapeInteger && strings.ContainsAny(n.text, ".eE") {
		c.errs.add(n.start, n.path(), "must be an integer, not %s", truncate(n.text))
		return false
	}
	if ok && s.goType == reflect.TypeFor[time.Time]() {
		if err := new(time.Time).UnmarshalText([]byte(n.text)); err != nil {
			c.errs.add(n.start, n.path(), "must be a time such as 2026-01-31T12:00:00Z, not %s", quote(n.text))
			return false
		}
	}
	if ok && s.goType == reflect.TypeFor[[]byte]() {
		if _, err := base64.StdEncoding.Strict().DecodeString(n.text); err != nil || strings.ContainsAny(n.text, "\r\n") {
			c.errs.add(n.start, n.path(), "must be base64")
			return false
		}
	}
	if n.kind == 'n' && s.nullable {
		n.kind = map[shapeKind]jsonKind{shapeList: '[', shapeMap: '{'}[s.kind]
		return true
	}
	if !ok {
		got, form := kindName(n.kind), c.suggestValue(n, s)
		if form != "" || n.kind == 't' || n.kind == 'f' {
			got = describeValue(n)
		}
		c.errs.add(n.start, n.path(), "must be %s, not %s%s", want, got, suggestionSuffix(form))
	}
	return ok
}
