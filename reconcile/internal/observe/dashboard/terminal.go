package dashboard

import (
	"net/http"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/observe/dashboard/screen"
	"github.com/mesh-control/mesh/schema"
)

// terminalPermission returns a permission with which the operator can open some terminal of the module, or "".
func (r *request) terminalPermission() string {
	for _, action := range []string{api.TunnelExec.Action, api.TunnelConsole.Action} {
		if r.Can(action) {
			return action
		}
	}
	return ""
}

// terminalChoice is a container or VM of a module.
type terminalChoice struct {
	Name string
	VM   bool
}

// serveTerminal serves the terminal's page, and at the same URL its WebSocket. Opening the page starts nothing, so a
// link cannot run a command. The page has no live updates, which would erase the screen.
func serveTerminal(r *request, w http.ResponseWriter) error {
	if strings.EqualFold(r.http.Header.Get("Upgrade"), "websocket") {
		return r.serveTerminalSocket(w)
	}
	permission := r.terminalPermission()
	if permission == "" {
		return r.forbidden(api.TunnelExec.Action)
	}
	header, err := r.loadModule("Terminal")
	if err != nil {
		return err
	}
	nodes, choices, err := r.terminalChoices(header.Resources)
	if err != nil {
		return err
	}
	r.writePage(w, page{template: "terminal", Title: "Terminal of " + header.Module, Stream: sessionURL(permission, header.Module), Data: struct {
		moduleHeader
		Nodes      []string
		Choices    []terminalChoice
		MaxHistory int
		MaxMessage int
	}{header, nodes, choices, screen.MaxHistory, maxTerminalMessage}})
	return nil
}

// terminalChoices returns the nodes that run the module's containers, reachable ones first, and the containers that
// the operator may open.
func (r *request) terminalChoices(reported []api.DeployedResource) (nodes []string, choices []terminalChoice, err error) {
	var unreachable []string
	for _, resource := range reported {
		switch {
		case resource.Type != schema.TypeContainer:
		case resource.Unreachable:
			unreachable = append(unreachable, resource.Node)
		default:
			nodes = append(nodes, resource.Node)
		}
	}
	nodes = slices.Compact(append(nodes, unreachable...))
	if len(nodes) == 0 {
		return nil, nil, nil
	}
	running, err := call(r, api.ResourceRunning, api.Target{Module: r.module()})
	if api.HasCode(err, api.CodeNotFound) {
		return nil, nil, nil // the nodes have yet to report that the module was removed or stopped
	}
	if err != nil {
		return nil, nil, err
	}
	for _, node := range running.Nodes {
		for _, resource := range node.Resources {
			_, name, _ := strings.Cut(resource.ID, "/")
			choice, action := terminalChoice{name, resource.VM}, api.TunnelExec.Action
			if resource.VM {
				action = api.TunnelConsole.Action
			}
			if resource.Type == schema.TypeContainer && !slices.Contains(choices, choice) && r.Can(action) {
				choices = append(choices, choice)
			}
		}
	}
	return nodes, choices, nil
}
