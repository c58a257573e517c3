package dispatch

import (
	"context"
	"fmt"
	"regexp"
	"slices"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
)

const maxPatternBytes = 1024

func checkLogRequest(in api.ResourceLogsIn) error {
	invalid := func(message, remedy string) error {
		return &api.Error{Code: api.CodeInvalidInput, Message: message, Remedy: remedy}
	}
	switch {
	case in.Previous && (in.Wait > 0 || len(in.Cursors) > 0):
		return invalid("a previous run has ended, so its log cannot be followed", "omit wait and cursors")
	case !in.Until.IsZero() && in.Until.Before(in.Since):
		return invalid("the period ends before it starts", "choose an until that is later than since")
	case len(in.Grep) > maxPatternBytes:
		return invalid(fmt.Sprintf("the search pattern has more than %d bytes", maxPatternBytes), "shorten it")
	}
	if _, err := regexp.Compile(in.Grep); err != nil {
		return invalid("invalid search pattern: "+err.Error(), `start it with \Q to search for literal text`)
	}
	return nil
}

func (d *Dispatch) requestLogsFromHosts(ctx context.Context, c *extension.MethodContext, in api.ResourceLogsIn) (out api.CommandsOut, _ error) {
	if err := checkLogRequest(in); err != nil {
		return out, err
	}
	archives, err := d.selectLogArchives(ctx, c.Tx, in)
	if err != nil {
		return out, err
	}
	find := findTargetResources
	if in.Previous {
		find = findEndedResources
	}
	declared, err := find(ctx, c.Tx, in.Target)
	notFound := api.HasCode(err, api.CodeNotFound)
	if d.config.Consoles != nil && (notFound || in.Sandbox != "") {
		switch payloads, err := d.selectConsoles(ctx, c.Tx, in); {
		case err != nil:
			return out, err
		case len(payloads) > 0:
			return enqueueCommandPerNode(ctx, c, command.Logs, in.Within, payloads)
		}
	}
	if notFound && len(archives) > 0 {
		err = nil // only the hosts know which containers the module has had
	}
	if err != nil {
		return out, err
	}
	payloads := map[string]any{}
	request := func(node string, resources []api.RunningResource) {
		// A host that cannot search refuses Grep and Until as unknown fields.
		payloads[node] = command.LogsIn{
			Resources: resourceIDs(resources), Tail: in.Tail, Since: in.Since, Wait: in.Wait, Cursors: in.Cursors[node], Previous: in.Previous,
			Grep: in.Grep, Until: in.Until, Archive: archives[node],
		}
	}
	for _, n := range declared {
		request(n.Node, n.Resources)
	}
	for node, archive := range archives {
		if payloads[node] == nil {
			archive.MayBeEmpty = len(declared) > 0
			request(node, nil)
		}
	}
	if out, err = enqueueCommandPerNode(ctx, c, command.Logs, in.Within, payloads); err != nil {
		return out, err
	}
	if len(archives) > 0 && !in.Previous {
		out.Unsearched, err = findUnsearchedNodes(ctx, c.Tx, in)
		out.Unsearched = slices.DeleteFunc(out.Unsearched, func(node string) bool { return payloads[node] != nil })
	}
	return out, err
}

// selectConsoles returns each node's request for the consoles of sandboxes.
func (d *Dispatch) selectConsoles(ctx context.Context, q extension.Queryer, in api.ResourceLogsIn) (map[string]any, error) {
	consoles, ended, err := d.config.Consoles(ctx, q, in)
	if err != nil {
		return nil, err
	}
	payloads := map[string]any{}
	for node, resources := range consoles {
		payloads[node] = command.LogsIn{
			Resources: resources, Tail: in.Tail, Since: in.Since, Wait: in.Wait, Cursors: in.Cursors[node], Previous: in.Previous || ended,
			Grep: in.Grep, Until: in.Until,
		}
	}
	return payloads, nil
}

// findUnsearchedNodes returns the nodes that the module has left during the period, at most 30 days ago. Unless the request names a
// node, it adds those that still have the module.
func findUnsearchedNodes(ctx context.Context, q inventory.Queryer, in api.ResourceLogsIn) (nodes []string, _ error) {
	return store.Value[[]string](ctx, q, "find the nodes that have run "+in.Module, `
SELECT ARRAY(SELECT node FROM (
  SELECT node, assignments, lead(pushed_at, 1, 'infinity') OVER (PARTITION BY node ORDER BY epoch, generation) AS replaced FROM mesh.declarations) d
  WHERE replaced > greatest($2::timestamptz, now() - interval '30 days') AND assignments @> jsonb_build_array(jsonb_build_object('module', $1::text))
  GROUP BY node HAVING $3 = '' OR isfinite(max(replaced)) ORDER BY node)`, in.Module, in.Since, in.Node)
}

// findArchiveNodes returns the nodes whose declaration has the module, after skipping the newest ones. It
// omits those on which the target is a job or another resource without a log.
func findArchiveNodes(ctx context.Context, q inventory.Queryer, t api.Target, skip int) (nodes []string, _ error) {
	return store.Value[[]string](ctx, q, "find the nodes that store logs of "+t.Module, `
SELECT ARRAY(SELECT name FROM mesh.nodes n WHERE $1 IN ('', name) AND (
  SELECT body->'modules' ? $2 AND NOT EXISTS (
    SELECT FROM jsonb_array_elements(body->'resources') r WHERE r->>'id' = $3 AND r->>'type' NOT IN ('container', 'service'))
  FROM mesh.declarations WHERE node = n.name ORDER BY epoch DESC, generation DESC OFFSET $4 LIMIT 1))`,
		t.Node, t.Module, t.Module+"/"+t.Resource, skip)
}

// selectLogArchives returns, by node, the stored logs that a request covers. That is none unless it is a search, or the
// module is stopped.
func (d *Dispatch) selectLogArchives(ctx context.Context, q inventory.Queryer, in api.ResourceLogsIn) (map[string]*command.LogArchive, error) {
	if len(in.Cursors) > 0 {
		return nil, nil
	}
	if !in.IsSearch() {
		stopped, err := inventory.Stopped(ctx, q)
		if err != nil || !slices.Contains(stopped, in.Module) {
			return nil, err
		}
	}
	nodes, err := findArchiveNodes(ctx, q, in.Target, 0)
	if err == nil && len(nodes) == 0 && in.Resource == "" { // as after a failed first deploy
		nodes, err = findArchiveNodes(ctx, q, in.Target, 1)
	}
	if err != nil {
		return nil, err
	}
	var releases map[string][]command.LogRelease
	if d.config.Releases != nil {
		if releases, err = d.config.Releases(ctx, q, in.Module); err != nil {
			return nil, err
		}
	}
	archives := map[string]*command.LogArchive{}
	for _, node := range nodes {
		archives[node] = &command.LogArchive{Module: in.Module, Resource: in.Resource, Epoch: d.config.Epoch, Releases: releases[node]}
	}
	return archives, nil
}
