package iam_test

import (
	"context"
	"encoding/json"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"golang.org/x/sync/errgroup"

	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
)

// The limited user owns one module. Every other one is a canary, including its provider on the same nodes.
var (
	ownModule = reconciletest.SeededModule(reconciletest.SeededScheduled)
	provider  = reconciletest.SeededModule(reconciletest.SeededLive)
	canaries  = regexp.MustCompile(`app-000[0-4]`)
)

// requestFields returns the top-level request fields of every API method, by path.
func requestFields(t *testing.T, m *reconciletest.Mesh) map[string][]string {
	type object struct {
		Ref        string `json:"$ref"`
		Properties map[string]any
	}
	var document struct {
		Paths map[string]struct {
			Post *struct {
				RequestBody struct {
					Content map[string]struct{ Schema object }
				}
			}
		}
		Components struct{ Schemas map[string]object }
	}
	text, err := m.Host.OpenAPI()
	if err == nil {
		err = json.Unmarshal(text, &document)
	}
	if err != nil {
		t.Fatal(err)
	}
	fields := map[string][]string{}
	for route, item := range document.Paths {
		if item.Post != nil {
			in := item.Post.RequestBody.Content["application/json"].Schema
			if in.Ref != "" {
				in = document.Components.Schemas[path.Base(in.Ref)]
			}
			fields[route] = slices.Sorted(maps.Keys(in.Properties))
		}
	}
	return fields
}

// fieldValues returns values that aim a request at a module, by field name.
func fieldValues(m *reconciletest.Mesh, module string) map[string][]any {
	node := reconciletest.SeededNode(0)
	build := reconciletest.Do(m, api.BuildShow, api.BuildShowIn{ID: module}).Build
	release := reconciletest.Do(m, api.ReleaseList, api.ReleaseListIn{Module: module}).Releases[0]
	return map[string][]any{
		"module": {module}, "modules": {[]string{module}}, "name": {module}, "search": {module}, "job": {"tidy"},
		"subject": {module, "module/" + module, build.Commit, node}, "resource": {"run", "module/" + module},
		"id": {build.ID, build.ID[:8], module, release.ID}, "ids": {[]string{build.ID}},
		"node": {node}, "nodes": {[]string{node}}, "url": {reconciletest.Repository}, "repository": {reconciletest.Repository},
		"plans": {map[string]string{node: ""}}, "generations": {map[string]int{node: 1}},
		"stopped": {true}, "suspended": {true}, "behind": {true}, "all": {true}, "replicas": {1}, "command": {[]string{"true"}},
	}
}

// requests returns bodies that set none of the fields, each field alone and with the module, and all of them.
func requests(fields []string, values map[string][]any) []string {
	all := map[string]any{}
	bodies := []map[string]any{{}, all}
	for _, field := range fields {
		for _, value := range values[field] {
			all[field] = value
			bodies = append(bodies, map[string]any{field: value})
			if slices.Contains(fields, "module") {
				bodies = append(bodies, map[string]any{field: value, "module": values["module"][0]})
			}
		}
	}
	var texts []string
	for _, body := range bodies {
		text, _ := json.Marshal(body)
		texts = append(texts, string(text))
	}
	slices.Sort(texts)
	return slices.Compact(texts)
}

// tableDigests hashes each table, except those that change by themselves or only record who called.
func tableDigests(t *testing.T, m *reconciletest.Mesh) (digests map[string]string) {
	err := m.Pool.QueryRow(t.Context(), `
SELECT json_object_agg(name, md5(query_to_xml(format('SELECT t::text FROM %s t ORDER BY 1', name), false, true, '')::text))
FROM pg_tables, concat(schemaname, '.', tablename) name
WHERE schemaname IN ('mesh', 'catalogue') AND tablename <> ALL($1)`,
		[]string{"audit_records", "reports", "leases", "workers", "signin_links"}).Scan(&digests)
	if err != nil {
		t.Fatal(err)
	}
	return digests
}

// TestNoMethodExceedsARole calls every registered method, so a new one is covered without a change here.
func TestNoMethodExceedsARole(t *testing.T) {
	t.Parallel()
	m := reconciletest.Seeded(t, 3, 6)
	reconciletest.Do(m, api.OperatorAdd, api.OperatorAddIn{Name: "viewer", Grants: []api.Grant{{Role: "viewer"}}})
	reconciletest.Do(m, api.OperatorAdd, api.OperatorAddIn{Name: "limited", Grants: []api.Grant{{Role: "admin", Scope: "module/" + ownModule}}})
	reconciletest.Do(m, api.RouteShare, api.SharedHost{Host: "shared.example.org", Modules: []string{ownModule, provider}})
	reconciletest.Do(m, api.CertificateCA, api.None{}) // the first read creates it
	m.DropQueuedWork()
	m.Host.Leave() // long polls return at once
	methods, own, other := requestFields(t, m), fieldValues(m, ownModule), fieldValues(m, provider)

	var answered sync.Map // routes that showed the limited user its own module
	call := func(operator, route, body string) {
		ctx, cancel := context.WithTimeout(t.Context(), testenv.Timeout)
		defer cancel()
		response, err := m.As(operator).Post(ctx, route, []byte(body))
		if operator != "limited" {
			return
		}
		if err != nil { // an error may repeat the request
			response, _ = json.Marshal(err)
			if strings.Contains(body, provider) {
				response = []byte(strings.ReplaceAll(string(response), provider, ""))
			}
		} else if strings.Contains(string(response), ownModule) {
			answered.Store(route, true)
		}
		if canaries.Match(response) {
			t.Errorf("%s %s names another module: %s", route, body, response)
		}
	}

	callAll := func(operator string, values map[string][]any, routes ...string) {
		var calls errgroup.Group
		calls.SetLimit(32) // some methods wait for the absent broker
		for _, route := range routes {
			for _, body := range requests(methods[route], values) {
				calls.Go(func() error {
					call(operator, route, body)
					// Plans would wait for the work. Waiting for a row could deadlock with another call, which deletes it afterwards anyway.
					_, err := m.Pool.Exec(t.Context(), `DELETE FROM mesh.work WHERE (kind, key) IN (SELECT kind, key FROM mesh.work FOR UPDATE SKIP LOCKED)`)
					return err
				})
			}
		}
		if err := calls.Wait(); err != nil {
			t.Fatal(err)
		}
	}

	before, all := tableDigests(t, m), slices.Sorted(maps.Keys(methods))
	for _, operator := range []string{"viewer", "limited"} {
		callAll(operator, other, all...)
		// A viewer may read the size of a module's data, which only its node can measure.
		if _, err := m.Pool.Exec(t.Context(), `DELETE FROM mesh.commands WHERE (kind, asked_by) = ('data.measure', 'viewer')`); err != nil {
			t.Fatal(err)
		}
		for table, digest := range tableDigests(t, m) {
			if digest != before[table] {
				t.Errorf("%s changed the table %s", operator, table)
			}
		}
	}

	// These come first and in order, because other methods unassign or remove the module.
	for _, route := range []string{
		api.SystemStatus.Path(), api.ModuleOverview.Path(), api.ModuleShow.Path(), api.ModuleList.Path(), api.ModuleWhy.Path(),
		api.ModuleGraph.Path(), api.ModuleTrace.Path(), api.NodeOverview.Path(), api.NodeList.Path(), api.NodeShow.Path(),
		api.ResourceList.Path(), api.AssignmentList.Path(), api.BuildList.Path(), api.BuildShow.Path(), api.BuildWatch.Path(),
		api.BuildRequest.Path(), api.ReleaseList.Path(), api.ReleasePreview.Path(), api.ReleaseStart.Path(), api.ReleaseWatch.Path(),
		api.EventList.Path(), api.AuditList.Path(), api.RouteList.Path(), api.JobList.Path(), api.SystemAccess.Path(),
	} {
		callAll("limited", own, route)
		if _, ok := answered.Load(route); !ok {
			t.Errorf("%s never returned the limited user's own module", route)
		}
	}
	callAll("limited", own, all...)
}
