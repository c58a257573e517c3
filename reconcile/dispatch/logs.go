package dispatch

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/inventory"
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
	if problem, ok := errors.AsType[*api.Error](err); ok && problem.Code == api.CodeNotFound && len(archives) > 0 {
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
	if len(declared) == 0 {
		for node := range archives {
			request(node, nil)
		}
	}
	return enqueueCommandPerNode(ctx, c, command.Logs, in.Within, payloads)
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
	var nodes []string
	err := q.QueryRow(ctx, `
SELECT ARRAY(SELECT name FROM mesh.nodes n WHERE $1 IN ('', name) AND to_jsonb(capabilities) ? $3 AND (
  SELECT body->'modules' ? $2 FROM mesh.declarations WHERE node = n.name ORDER BY epoch DESC, generation DESC LIMIT 1))`,
		in.Node, in.Module, command.CapabilityLogArchive).Scan(&nodes)
	if err != nil {
		return nil, fmt.Errorf("find the nodes that store logs of %s: %w", in.Module, err)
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
