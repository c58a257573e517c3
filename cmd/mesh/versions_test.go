package main

import (
	"context"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
)

func TestUnknownMethodOrFieldNamesBothVersions(t *testing.T) {
	t.Parallel()
	unknownField := func(field string) error {
		return &api.Error{Code: api.CodeInvalidInput, Message: field + ": unknown field", Reason: api.ReasonUnknownField, Subject: field}
	}
	for line, unknown := range map[string]string{
		"ps":                              "the method resources/list",
		"export":                          "the method state/exportAll",
		"config set shop A=b --deploy -y": "the field /change",
		"push --behind -y":                "the field /modules",
	} {
		t.Run(line, func(t *testing.T) {
			t.Parallel()
			o := scriptedController(t,
				respond(api.SystemVersion, api.VersionInfo{Version: "v0.6.0"}),
				script(api.OperationDeploy, func(_ context.Context, in api.DeployIn) (api.Operation, error) {
					if in.Change == nil {
						t.Error("the deploy was repeated without its change")
					}
					return api.Operation{}, unknownField("/change")
				}),
				script(api.ConfigChange, func(context.Context, api.ConfigChangeIn) (api.Config, error) {
					t.Error("the change was stored without its deploy")
					return api.Config{}, nil
				}),
				script(api.DeliveryPlan, func(_ context.Context, in api.PlanIn) (api.PlanOut, error) {
					if !in.Modules {
						t.Error("the plan was repeated without its modules")
					}
					return api.PlanOut{}, unknownField("/modules")
				}))
			got := o.run(strings.Fields(line)...).wantExit(exitFailed)
			want := "this CLI (dev) and the controller (v0.6.0) are of different releases: the controller does not know " + unknown + "\n" +
				"hint: upgrade the mesh: mesh setup USER@HOST --upgrade\n" +
				"hint: if the mesh is the newer one, install the CLI of its release\n"
			if !strings.HasSuffix(got.stderr, want) || strings.Count(got.stderr, "\n") != 3 {
				t.Errorf("stderr = %q, want only %q", got.stderr, want)
			}
		})
	}
}

func TestMistypedFieldOfAPluginCommandIsAUsageError(t *testing.T) {
	t.Parallel()
	visit := api.Call[map[string]string, api.None]{Group: "visits", Method: "add"}
	o := scriptedController(t,
		respond(api.SystemCommands, api.CLICommands{Commands: []api.CLICommand{{Name: "visit", Method: "visits/add"}}}),
		script(visit, func(context.Context, map[string]string) (api.None, error) {
			return api.None{}, &api.Error{Code: api.CodeInvalidInput, Message: "/rak: unknown field", Reason: api.ReasonUnknownField, Subject: "/rak"}
		}))
	o.run("visit", "rak=a").wantExit(exitUsage).wantStderr("/rak: unknown field")
}
