package extension

import (
	"reflect"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/contract/apidoc"
)

// OpenAPI describes every method as OpenAPI 3.1, from the Go types of inputs and outputs. Only the
// built-in methods have descriptions and enums.
func (h *Host) OpenAPI() ([]byte, error) {
	docs, err := apidoc.Load()
	if err != nil {
		return nil, err
	}
	schemas := &schemas{known: map[string]any{}, docs: docs, requests: true}
	requests := map[string]any{}
	for _, path := range h.order {
		requests[path] = schemas.requestBody(h.methods[path].in)
	}
	schemas.requests = false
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
			"requestBody":      requests[path],
			"responses": map[string]any{
				"200": map[string]any{"description": "success", "content": response},
				"default": map[string]any{
					"description": "error", "content": openAPIContentObject("application/problem+json", schemas.schemaFor(reflect.TypeFor[problem]())),
				},
			},
		}
		describe(operation, docs.Methods[path])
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
		"info": map[string]any{
			"title": "mesh controller", "version": h.config.Version,
			"description": "The API that the mesh CLI and the dashboard use. Every method is a POST with a JSON body, and needs the permission in x-mesh-action.",
		},
		"servers": []any{map[string]any{"url": "/"}},
		"paths":   paths,
		"components": map[string]any{
			"schemas":         schemas.known,
			"securitySchemes": map[string]any{"operator": map[string]any{"type": "http", "scheme": "bearer"}},
		},
		"security": []any{map[string]any{"operator": []string{}}},
	})
}

// requestBody describes a method's input. An empty body is read as {}, so it is optional if every field is.
func (s *schemas) requestBody(in reflect.Type) map[string]any {
	return map[string]any{
		"required": in.Kind() == reflect.Struct && slices.ContainsFunc(jsonFields(in), s.isRequired),
		"content":  openAPIContentObject("application/json", s.schemaFor(in)),
	}
}

func openAPIContentObject(mediaType string, schema any) map[string]any {
	return map[string]any{mediaType: map[string]any{"schema": schema}}
}
