package loop

import (
	"context"
	"strings"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

// checkAssignedSources fails a build --behind that has left out an assigned module, so that a pipeline does not pass.
func checkAssignedSources(ctx context.Context, client *apiclient.Client) error {
	listed, err := api.ModuleList.Do(ctx, client, api.None{})
	if api.HasCode(err, api.CodeForbidden) {
		return nil
	}
	if err != nil {
		return err
	}
	return invalidSourceError(listed.Modules)
}

// invalidSourceError ignores modules without a node, such as the drafts and test data of a watched repository.
func invalidSourceError(modules []api.ModuleStatus) error {
	var problems []string
	for _, m := range modules {
		if m.State == "invalid" && len(m.Nodes) > 0 && m.Suspended == "" {
			problems = append(problems, m.Module+" cannot be built: "+cli.FirstLine(m.Error))
		}
	}
	if len(problems) == 0 {
		return nil
	}
	return &cli.ExitError{
		Code: cli.ExitPartly, Message: strings.Join(problems, "\n"),
		Hints: []string{"commit a fix; mesh module check finds the same errors locally"},
	}
}
