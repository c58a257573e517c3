package cli

import (
	"context"
	"time"

	"github.com/mesh-control/mesh/reconcile/api"
)

// VersionTimeout limits the wait for the controller's version.
const VersionTimeout = 5 * time.Second

// reportVersionMismatch explains a method or field that the controller does not know. The controller has not run that request.
func (a *App) reportVersionMismatch(ctx context.Context, problem *api.Error) {
	unknown := "the method " + problem.Subject
	if problem.Reason == api.ReasonUnknownField {
		unknown = "the field " + problem.Subject
	}
	a.PrintError(
		"this CLI ("+a.Version+") and the controller ("+a.controllerVersion(ctx)+") are of different releases: the controller does not know "+unknown,
		"upgrade the mesh: mesh setup USER@HOST --upgrade",
		"if the mesh is the newer one, install the CLI of its release",
	)
}

func (a *App) controllerVersion(ctx context.Context) string {
	const unknown = "unknown version"
	if a.lastClient == nil {
		return unknown
	}
	defer a.lastClient.Close()
	ctx, cancel := context.WithTimeout(ctx, VersionTimeout)
	defer cancel()
	info, err := api.SystemVersion.Do(ctx, a.lastClient, api.None{})
	if err != nil {
		return unknown
	}
	return ShortHashes(info.Version)
}
