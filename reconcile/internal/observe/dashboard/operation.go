package dashboard

import (
	"encoding/json"
	"net/url"
	"slices"
	"strconv"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
)

// startOperation returns the page that shows the operation's progress.
func startOperation[In any](r *request, method api.Call[In, api.Operation], in In) (location string, err error) {
	op, err := call(r, method, in)
	return operationURL(op), err
}

func operationURL(op api.Operation) string {
	id := strconv.FormatInt(op.ID, 10)
	if isDeploy(op) {
		return moduleURL(op.Module) + "/progress?operation=" + id
	}
	return "/operations/" + id
}

func isDeploy(op api.Operation) bool { return op.Kind == api.KindDeploy || op.Kind == api.KindLaunch }

// operationProgress is what the page of a removal, drain, restart or push shows.
type operationProgress struct {
	api.Operation
	Back          link
	Steps         []progressStep
	Again, Cancel string // the actions that repeat and stop it
	Output        string // of the resource that a restart has failed on
}

type progressStep struct {
	link
	Tone tone
}

var stepLabels = map[api.OperationStep]string{
	api.DeploySource: "adding the source", api.DeployPoll: "checking for new commits", api.DeployBuild: "building",
	api.DeployPromote: "checking the promotion",
	api.DeployGrant:   "granting access to the node", api.DeployPlan: "planning the release", api.DeployRelease: "starting the release",

	api.RemoveWait: "wait for earlier changes", api.RemoveUndeploy: "take the module off its nodes",
	api.RemoveData: "delete or keep its data, as planned", api.RemoveRecords: "remove its records",

	api.DrainCordon: "cordon the node", api.DrainMove: "move its replicas", api.DrainPush: "push the node",
}

// addSteps lists the steps up to the current one.
func (p *operationProgress) addSteps(order ...api.OperationStep) {
	for _, step := range order[:slices.Index(order, p.Step)+1] {
		shown := progressStep{link{Label: stepLabels[step]}, toneOK}
		if step == p.Step {
			shown.Tone = progressTone(string(p.State))
		}
		p.Steps = append(p.Steps, shown)
	}
}

func (r *request) pathNumber(name string) (int64, error) {
	n, err := strconv.ParseInt(r.http.PathValue(name), 10, 64)
	if err != nil {
		return 0, errNoPage
	}
	return n, nil
}

func operationPage(r *request) (page, error) {
	id, err := r.pathNumber("operation")
	if err != nil {
		return page{}, err
	}
	op, err := call(r, api.OperationWatch, api.OperationWatchIn{ID: id})
	if err != nil {
		return page{}, err
	}
	var title string
	p := operationProgress{Operation: op, Back: link{Label: op.Module, URL: moduleURL(op.Module)}}
	switch op.Kind {
	case api.KindRemove:
		title, p.Again, p.Cancel, p.Back = "Remove "+op.Module, p.Back.URL+"/remove", p.Back.URL+"/cancel-removal", backToHome
		p.addSteps(api.RemoveWait, api.RemoveUndeploy, api.RemoveData, api.RemoveRecords)
	case api.KindDrain:
		p.Back = link{Label: op.Node, URL: "/nodes/" + url.PathEscape(op.Node)}
		title, p.Again = "Drain "+op.Node, p.Back.URL+"/drain"
		p.addSteps(api.DrainCordon, api.DrainMove, api.DrainPush)
	case api.KindRestart:
		title, p.Again = "Restart "+op.Module, p.Back.URL+"/restart"
		for _, c := range op.Commands {
			state := c.State
			if !c.Ended {
				state = string(op.State)
			}
			p.Steps = append(p.Steps, progressStep{link{Label: "restart on " + c.Node}, progressTone(state)})
			var result command.RestartOut
			_ = json.Unmarshal(c.Result, &result) // a command that never ran has no result
			for _, resource := range result.Resources {
				p.Output += resource.Output
			}
		}
	default:
		return page{}, errNoPage
	}
	if op.By != r.User() { // who may lack the permission
		p.Again, p.Cancel = "", ""
	}
	return page{template: "operation", Title: title, Data: p}, nil
}
