package extension

import (
	"encoding/json"
	"reflect"
	"strings"
	"time"

	"github.com/mesh-control/mesh/reconcile/api"
)

// OpenAPI describes every method as OpenAPI 3.1, from the Go types of inputs and outputs.
func (h *Host) OpenAPI() ([]byte, error) {
	schemas := &schemas{known: map[string]any{}}
	paths := map[string]any{}
	for _, path := range h.order {
		m := h.methods[path]
		response := openAPIContentObject("application/json", schemas.schemaFor(m.out))
		if m.out == reflect.TypeFor[api.File]() {
			response = openAPIContentObject(mediaTypeFile, map[string]any{"type": "string", "format": "binary"})
		}
		operation := map[string]any{
			"operationId":   strings.ReplaceAll(path, "/", "."),
			"tags":          []string{m.Group},
			"x-mesh-action": m.Action,
			"x-mesh-kind":   m.Kind,
			"x-mesh-owner":  m.owner,
			// x-mesh-resources lists the types of resource on which the caller needs this method's
			// permission. An empty list means that the permission must cover the whole mesh.
			"x-mesh-resources": m.Options.Resources.types,
			"x-mesh-validated": m.Options.Validate != nil,
			"x-mesh-own":       m.Options.Own,
			"requestBody":      map[string]any{"content": openAPIContentObject("application/json", schemas.schemaFor(m.in))},
			"responses": map[string]any{
				"200": map[string]any{"description": "success", "content": response},
				"default": map[string]any{
					"description": "error", "content": openAPIContentObject("application/problem+json", schemas.schemaFor(reflect.TypeFor[problem]())),
				},
			},
		}
		if m.Options.Open {
			operation["security"] = []any{}
		}
		if m.acceptsIdempotencyKey() {
			operation["parameters"] = []any{map[string]any{
				"name": "Idempotency-Key", "in": "header", "schema": map[string]any{"type": "string", "maxLength": maxIdempotencyKey},
				"description": "Requests repeated with the same key within one day run only once.",
			}}
		}
		paths[h.config.BasePath+"/"+path] = map[string]any{"post": operation}
	}
	return encodeJSON(map[string]any{
		"openapi": "3.1.0",
		"info":    map[string]any{"title": "mesh controller", "version": h.config.Version},
		"paths":   paths,
		"components": map[string]any{
			"schemas":         schemas.known,
			"securitySchemes": map[string]any{"operator": map[string]any{"type": "http", "scheme": "bearer"}},
		},
		"security": []any{map[string]any{"operator": []string{}}},
	})
}

func openAPIContentObject(mediaType string, schema any) map[string]any {
	return map[string]any{mediaType: map[string]any{"schema": schema}}
}

// schemas collects the JSON schemas of named types, so that each is described once.
type schemas struct {
	known map[string]any
}

func (s *schemas) schemaFor(t reflect.Type) any {
	switch t {
	case reflect.TypeFor[time.Time]():
		return map[string]any{"type": "string", "format": "date-time"}
	case reflect.TypeFor[json.RawMessage](), reflect.TypeFor[any]():
		return map[string]any{}
	case reflect.TypeFor[[]byte]():
		return map[string]any{"type": "string", "contentEncoding": "base64"}
	}
	switch t.Kind() {
	case reflect.Pointer:
		return s.schemaFor(t.Elem())
	case reflect.String:
		return map[string]any{"type": "string"}
	case reflect.Bool:
		return map[string]any{"type": "boolean"}
	case reflect.Slice, reflect.Array:
		return map[string]any{"type": "array", "items": s.schemaFor(t.Elem())}
	case reflect.Map:
		return map[string]any{"type": "object", "additionalProperties": s.schemaFor(t.Elem())}
	case reflect.Float32, reflect.Float64:
		return map[string]any{"type": "number"}
	case reflect.Struct:
		return s.structSchemaOrRef(t)
	case reflect.Int, reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64,
		reflect.Uint, reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64:
		return map[string]any{"type": "integer"}
	}
	return map[string]any{}
}

func (s *schemas) structSchemaOrRef(t reflect.Type) any {
	if t.Name() == "" {
		return s.schemaForStruct(t)
	}
	name := t.PkgPath()[strings.LastIndex(t.PkgPath(), "/")+1:] + "." + t.Name()
	if _, ok := s.known[name]; !ok {
		s.known[name] = nil // placeholder that stops recursion in self-referential types
		s.known[name] = s.schemaForStruct(t)
	}
	return map[string]any{"$ref": "#/components/schemas/" + name}
}

func (s *schemas) schemaForStruct(t reflect.Type) any {
	properties := map[string]any{}
	for _, f := range reflect.VisibleFields(t) {
		name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		if !f.IsExported() || name == "-" || f.Anonymous && name == "" {
			continue
		}
		if name == "" {
			name = f.Name
		}
		properties[name] = s.schemaFor(f.Type)
	}
	return map[string]any{"type": "object", "properties": properties, "additionalProperties": false}
}
