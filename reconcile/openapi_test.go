package reconcile_test

import (
	"bytes"
	"context"
	"encoding/json"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/santhosh-tekuri/jsonschema/v6"

	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
)

type object = map[string]any

// documentedAPI calls a controller's HTTP handler and validates the traffic against its OpenAPI document.
type documentedAPI struct {
	t        *testing.T
	handler  http.Handler
	paths    object
	compiler *jsonschema.Compiler
}

func newDocumentedAPI(m *mesh) *documentedAPI {
	m.Transact(func(tx pgx.Tx) error { return extension.PutOperator(m.t.Context(), tx, "anna", "token") })
	d := &documentedAPI{t: m.t, handler: m.Handler(), compiler: jsonschema.NewCompiler()}
	_, document := d.send(http.MethodGet, "/api/openapi.json", nil)
	d.paths = document["paths"].(object)
	d.compiler.AssertFormat()
	d.compiler.AssertContent()
	if err := d.compiler.AddResource("urn:openapi", document); err != nil {
		m.t.Fatal(err)
	}
	return d
}

func (d *documentedAPI) send(method, path string, request object) (status int, response object) {
	d.t.Helper()
	body, err := json.Marshal(request)
	if err != nil {
		d.t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(d.t.Context(), testenv.Timeout)
	defer cancel()
	r, w := httptest.NewRequestWithContext(ctx, method, path, bytes.NewReader(body)), httptest.NewRecorder()
	r.Header.Set("Authorization", "Bearer token")
	d.handler.ServeHTTP(w, r)
	if err := json.Unmarshal(w.Body.Bytes(), &response); err != nil {
		d.t.Fatalf("%s: %v in %q", path, err, w.Body)
	}
	return w.Code, response
}

// schema compiles the schema of a method's request or response. at is the JSON pointer to its media type.
func (d *documentedAPI) schema(path, at string) *jsonschema.Schema {
	d.t.Helper()
	compiled, err := d.compiler.Compile("urn:openapi#/paths/" + strings.ReplaceAll(path, "/", "~1") + "/post/" + at + "/schema")
	if err != nil {
		d.t.Fatal(err)
	}
	return compiled
}

const (
	requestSchema = "requestBody/content/application~1json"
	successSchema = "responses/200/content/application~1json"
	problemSchema = "responses/default/content/application~1problem+json"
)

// try calls a method. The response must match the document, and so must the request if it succeeds.
func (d *documentedAPI) try(path string, request object) (response object, ok bool) {
	d.t.Helper()
	status, response := d.send(http.MethodPost, path, request)
	at := problemSchema
	if status == http.StatusOK {
		at = successSchema
		if err := d.schema(path, requestSchema).Validate(request); err != nil {
			d.t.Errorf("%s accepts a request that the document forbids: %v", path, err)
		}
	}
	if err := d.schema(path, at).Validate(response); err != nil {
		d.t.Errorf("%s: the response does not match the document: %v", path, err)
	}
	return response, status == http.StatusOK
}

// call makes a call that must succeed, after trying it without each required field.
func (d *documentedAPI) call(route string, request object) object {
	d.t.Helper()
	path := extension.DefaultBasePath + "/" + route
	for _, field := range d.schema(path, requestSchema).Ref.Required {
		incomplete := maps.Clone(request)
		delete(incomplete, field)
		d.try(path, incomplete)
	}
	response, ok := d.try(path, request)
	if !ok {
		d.t.Errorf("%s with %v: %v", route, request, response["message"])
	}
	return response
}

// first returns the first object of a list in a response.
func (d *documentedAPI) first(response object, list string) object {
	d.t.Helper()
	items, _ := response[list].([]any)
	if len(items) == 0 {
		d.t.Fatalf("response = %v, want at least one of %s", response, list)
	}
	return items[0].(object)
}

// sweep sends every method an empty request, except those that would wait.
func (d *documentedAPI) sweep() {
	d.t.Helper()
	for _, path := range slices.Sorted(maps.Keys(d.paths)) {
		if !strings.HasSuffix(path, "/watch") {
			d.try(path, object{})
		}
	}
}

func TestOpenAPIMatchesRealRequestsAndResponses(t *testing.T) {
	m := newMesh(t)
	d := newDocumentedAPI(m)
	for path, item := range d.paths {
		if item.(object)["post"].(object)["description"] == nil {
			t.Errorf("%s has no description: add a doc comment to its api.Call, and run make generate", path)
		}
	}
	d.sweep()

	n := m.AddNode("n1")
	n.ConsumeDeclarations()
	m.RecordBuilds(configurableManifest("1"))
	web, node, repository := object{"module": "web"}, object{"node": "n1"}, object{"url": reconciletest.Repository}
	d.call("assignments/add", object{"module": "web", "node": "n1", "settings": object{"colour": "green"}})
	d.call("secrets/give", object{"module": "web", "name": "licence", "node": "n1", "value": "dGV4dA=="})
	plan := d.first(d.call("delivery/plan", object{"nodes": []any{"n1"}}), "nodes")
	d.call("delivery/push", object{"plans": object{"n1": plan["hash"]}})
	n.ReportApplied(n.NextDeclaration())
	d.call("secrets/rotate", object{"module": "web", "name": "key"})
	for _, route := range []string{"modules/why", "modules/show", "resources/running", "resources/logs", "releases/plan", "placements/explain"} {
		d.call(route, web)
	}
	d.call("modules/trace", object{"subject": "web"})
	release := d.call("releases/start", web)
	d.call("releases/watch", object{"id": release["id"]})
	restart := d.first(d.call("resources/restart", web), "commands")
	d.call("commands/cancel", object{"ids": []any{restart["id"]}})
	d.call("commands/watch", object{"ids": []any{restart["id"]}})
	d.call("nodes/label", object{"node": "n1", "labels": object{"zone": "eu"}})
	for _, route := range []string{"nodes/show", "nodes/history", "nodes/drainPreview", "nodes/cordon", "nodes/uncordon", "nodes/prune", "usage/history"} {
		d.call(route, node)
	}
	d.call("nodes/pruneMany", object{"nodes": []any{"n1"}, "reason": "full disks"})
	m.Source("web", "2")
	build := d.first(d.call("builds/request", object{"modules": []any{"web"}}), "builds")
	d.call("builds/show", object{"id": build["id"]})
	d.call("builds/cancel", object{"id": build["id"]})
	d.call("repositories/auto", object{"url": reconciletest.Repository, "mode": "build"})
	d.call("repositories/secrets", repository)
	d.call("registries/login", object{"host": "registry.test", "user": "ci", "password": "secret"})
	d.call("routes/share", object{"host": "shop.test"})
	d.call("pools/put", object{"name": "eu", "where": object{"zone": "eu"}})
	d.call("quotas/set", object{"tenant": "a"})
	d.call("tenants/suspend", object{"name": "b", "suspended": true})
	reservation := d.call("reservations/create", object{"wanted": object{"wholeNode": true}})
	d.call("reservations/release", object{"id": reservation["id"]})
	d.call("roles/put", object{"name": "reader", "actions": []any{"mesh:nodes:read"}})
	d.call("operators/add", object{"name": "bob", "grants": []any{object{"role": "reader"}}, "days": 1.0})
	d.call("operators/grant", object{"name": "bob", "role": "viewer"})
	d.call("groups/grant", object{"group": "staff", "role": "viewer"})
	d.call("state/plan", object{"document": d.call("state/exportAll", object{})["document"]})
	d.sweep() // now the lists have entries

	for route, request := range map[string]object{
		"releases/plan": {"module": "web", "kind": "unknown"}, "nodes/show": {}, "nodes/list": {"unknown": true}, "nodes/history": {"node": "n1", "limit": "1"},
	} {
		path := extension.DefaultBasePath + "/" + route
		if _, ok := d.try(path, request); ok || d.schema(path, requestSchema).Validate(request) == nil {
			t.Errorf("%s with %v: want both the controller and the document to refuse it", route, request)
		}
	}
}
