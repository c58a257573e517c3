package dashboard

import (
	"cmp"
	"context"
	"encoding/json"
	"strings"
	"time"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
)

// restartWithinSeconds is how long a restart waits for an unreachable host.
const restartWithinSeconds = 60

// restartTimeout is how long a restart waits for one node's result.
var restartTimeout = restartWithinSeconds*time.Second + command.Restart.Timeout

func planRestart(r *request) (*plan, error) {
	m, err := r.loadModule("")
	if err != nil {
		return nil, err
	}
	running, err := call(r, api.ResourceRunning, api.Target{Module: m.Module})
	p := &plan{
		Title: "Restart " + m.Module, Verb: "Restart", Back: backToModule(m),
		Warnings: []api.PlanWarning{{Message: "nodes restart one at a time, and the first failure stops the rest"}},
		basis:    cmp.Or(m.Deployed, &api.Version{}).Manifest,
		apply: func(r *request) (string, error) {
			return moduleURL(m.Module) + "?restarted=1", r.restartInTurn(m.Module, running.Nodes)
		},
	}
	for _, node := range running.Nodes {
		step := planStep{Title: "restart " + m.Module + " on " + node.Node}
		for _, resource := range node.Resources {
			step.Changes = append(step.Changes, api.Change{Action: "restart", Resource: resource.ID, Type: resource.Type})
		}
		p.Steps = append(p.Steps, step)
	}
	return p, err
}

// restartInTurn restarts a module on each node once it is healthy on the previous one, like `mesh restart`.
func (r *request) restartInTurn(module string, nodes []api.NodeResources) error {
	for i, node := range nodes {
		// This context outlasts the calls and the wait in restartOn, so it ends early only if the controller stops.
		onNode := *r
		var cancel context.CancelFunc
		onNode.ctx, cancel = r.Host.Context().Linger(r.ctx, 2*restartTimeout)
		failure, err := onNode.restartOn(module, node.Node)
		interrupted := onNode.ctx.Err() != nil
		cancel()
		progress := count(i, "node") + " restarted before it, and " + count(len(nodes)-i-1, "node") + " skipped"
		switch {
		case interrupted && (err != nil || failure == noRestartResult):
			return &api.Error{
				Code: api.CodeUnavailable, Message: "the restart of " + module + " was interrupted at " + node.Node + ", because the controller is stopping",
				Remedy: "that node may still restart; " + progress,
			}
		case err != nil:
			return err
		case failure != "":
			return &api.Error{Code: api.CodeBlocked, Message: "the restart of " + module + " failed on " + node.Node + ": " + failure, Remedy: progress}
		}
	}
	return nil
}

const noRestartResult = "the node did not report a result"

// restartOn returns the host's explanation if the restart fails.
func (r *request) restartOn(module, node string) (failure string, err error) {
	if err := r.authenticate(); err != nil { // the session may have been revoked since the previous node
		return "", err
	}
	submitted, err := call(r, api.ResourceRestart, api.Target{Module: module, Node: node, Within: restartWithinSeconds})
	if err != nil {
		return "", err
	}
	commands, err := r.awaitCommands([]string{submitted.Commands[0].ID}, restartTimeout)
	switch {
	case err != nil:
		return "", err
	case len(commands) == 0 || !commands[0].Ended:
		return noRestartResult, nil
	case commands[0].State == command.StateSucceeded:
		return "", nil
	}
	var result command.RestartOut
	_ = json.Unmarshal(commands[0].Result, &result) // a command that never ran has no result
	for _, resource := range result.Resources {
		if resource.State == command.StateFailed {
			return strings.TrimSuffix(resource.Resource+": "+resource.Message, ": "), nil
		}
	}
	return cmp.Or(commands[0].Message, commands[0].State), nil
}
