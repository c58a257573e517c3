package extension

import (
	"cmp"
	"encoding/json"
	"path"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/contract/apidoc"
	"github.com/mesh-control/mesh/schema"
)

type jsonSchema = map[string]any

// schemas collects the JSON schemas of named types, so that each is described once.
//
// A request requires the fields that the controller insists on, and a response those that it always sends. A
// type that occurs in both must be described as a request, which requires a subset: so add all requests first.
type schemas struct {
	known    map[string]any
	docs     apidoc.Docs
	requests bool // whether the types now being added are part of a request
}

func (s *schemas) schemaFor(t reflect.Type) jsonSchema {
	switch t {
	case reflect.TypeFor[time.Time]():
		return jsonSchema{"type": "string", "format": "date-time"}
	case reflect.TypeFor[json.RawMessage](), reflect.TypeFor[any]():
		return jsonSchema{}
	case reflect.TypeFor[schema.Module](): // it has a JSON Schema and a reference page of its own
		return jsonSchema{"type": "object", "title": "module.json"}
	case reflect.TypeFor[[]byte]():
		return jsonSchema{"type": "string", "contentEncoding": "base64"}
	}
	switch t.Kind() {
	case reflect.Pointer:
		return jsonSchema{"anyOf": []any{s.schemaFor(t.Elem()), jsonSchema{"type": "null"}}}
	case reflect.String:
		return jsonSchema{"type": "string"}
	case reflect.Bool:
		return jsonSchema{"type": "boolean"}
	case reflect.Slice, reflect.Array:
		return jsonSchema{"type": "array", "items": s.schemaFor(t.Elem())}
	case reflect.Map:
		return jsonSchema{"type": "object", "additionalProperties": s.schemaFor(t.Elem())}
	case reflect.Float32, reflect.Float64:
		return jsonSchema{"type": "number"}
	case reflect.Struct:
		return s.structSchemaOrRef(t)
	case reflect.Int, reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64,
		reflect.Uint, reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64:
		return jsonSchema{"type": "integer"}
	}
	return jsonSchema{}
}

func schemaName(t reflect.Type) string { return path.Base(t.PkgPath()) + "." + t.Name() }

func (s *schemas) structSchemaOrRef(t reflect.Type) jsonSchema {
	if t.Name() == "" {
		return s.schemaForStruct(t)
	}
	name := schemaName(t)
	if _, ok := s.known[name]; !ok {
		s.known[name] = nil // placeholder that stops recursion in self-referential types
		s.known[name] = s.schemaForStruct(t)
	}
	return jsonSchema{"$ref": "#/components/schemas/" + name}
}

func (s *schemas) schemaForStruct(t reflect.Type) jsonSchema {
	properties, required := jsonSchema{}, []string{}
	for _, f := range jsonFields(t) {
		fieldType := f.Type
		if f.omittable && fieldType.Kind() == reflect.Pointer { // nil is omitted, not sent as null
			fieldType = fieldType.Elem()
		}
		property := s.schemaFor(fieldType)
		describe(property, s.docs.Descriptions[f.key()])
		if values := s.docs.Enums[f.key()]; values != nil {
			property["enum"] = values
		}
		properties[f.name] = property
		if s.isRequired(f) {
			required = append(required, f.name)
		}
	}
	object := jsonSchema{"type": "object", "properties": properties, "additionalProperties": false}
	describe(object, s.docs.Descriptions[schemaName(t)])
	if len(required) > 0 {
		object["required"] = required
	}
	return object
}

// isRequired reports whether f is in every response, or in every request that the controller accepts. The
// controller reads a missing field as its zero value, which is valid for most numbers, booleans and objects.
// Nothing is known about what a plugin accepts.
func (s *schemas) isRequired(f jsonField) bool {
	if f.omittable || !s.requests {
		return !f.omittable
	}
	if required, ok := apidoc.RequiredInRequests[f.key()]; ok {
		return required
	}
	return f.owner.PkgPath() == reflect.TypeFor[api.None]().PkgPath() &&
		slices.Contains([]reflect.Kind{reflect.String, reflect.Slice, reflect.Map}, f.Type.Kind())
}

func describe(object map[string]any, description string) {
	if description != "" {
		object["description"] = description
	}
}

// jsonField is a struct field as it appears in JSON.
type jsonField struct {
	reflect.StructField
	owner     reflect.Type // the struct that declares the field
	name      string
	omittable bool
}

func (f jsonField) key() string { return schemaName(f.owner) + "." + f.name }

// jsonFields returns the fields of struct t, followed by those of its embedded structs that they do not hide.
func jsonFields(t reflect.Type) []jsonField {
	var fields, promoted []jsonField
	for f := range t.Fields() {
		name, options, _ := strings.Cut(f.Tag.Get("json"), ",")
		inner := f.Type
		if inner.Kind() == reflect.Pointer {
			inner = inner.Elem()
		}
		switch {
		case f.Anonymous && name == "" && inner.Kind() == reflect.Struct:
			for _, embedded := range jsonFields(inner) {
				embedded.omittable = embedded.omittable || inner != f.Type
				promoted = append(promoted, embedded)
			}
		case f.IsExported() && name != "-":
			omittable := strings.Contains(options, "omitempty") || strings.Contains(options, "omitzero")
			fields = append(fields, jsonField{f, t, cmp.Or(name, f.Name), omittable})
		}
	}
	for _, f := range promoted {
		if !slices.ContainsFunc(fields, func(other jsonField) bool { return other.name == f.name }) {
			fields = append(fields, f)
		}
	}
	return fields
}
