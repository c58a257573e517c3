package main

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/internal/upload"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

// moveModuleTo waits until a module comes from a repository that the catalogue has read. With takeOver, it first stops
// watching the repository that has the module now.
func (a *app) moveModuleTo(ctx context.Context, client *apiclient.Client, name, url string, takeOver bool) error {
	for deadline := time.Now().Add(refreshTimeout); ; {
		modules, err := listModulesByName(ctx, client)
		current := modules[name].Repository
		switch {
		case err != nil || current == url:
			return err
		case current == "":
			return &exitError{code: exitFailed, message: url + " has no module " + name, hints: []string{"mesh repo show " + url}}
		case takeOver:
			if err := stopWatchingFor(ctx, client, name, current); err != nil {
				return err
			}
			takeOver = false
		case time.Now().After(deadline) || !backoff.Sleep(ctx, 100*time.Millisecond):
			return &exitError{code: exitFailed, message: name + " still comes from " + current, hints: []string{"mesh repo show " + url}}
		}
	}
}

// stopWatchingFor stops watching a module's repository, unless that has other modules too.
func stopWatchingFor(ctx context.Context, client *apiclient.Client, module, url string) error {
	old, err := findWatched(ctx, client, url)
	switch {
	case err != nil || old.URL == "":
		return err
	case old.Modules > 1:
		return &exitError{code: exitFailed, message: module + " comes from " + url + ", which has other modules too", hints: []string{
			"delete its module.json there, then run the command again",
		}}
	}
	_, err = api.RepositoryRemove.Do(ctx, client, api.RepositoryRef{URL: old.URL})
	return err
}

// acceptTakeover lets the first build from a module's new source use the module's data, if it has any.
func acceptTakeover(ctx context.Context, client *apiclient.Client, module string) error {
	if _, err := api.ModuleAccept.Do(ctx, client, api.ModuleAcceptIn{Module: module}); !hasErrorCode(err, api.CodeConflict) {
		return err
	}
	return nil
}

// offerTakeovers offers to replace each snapshot whose module a newly added repository defines too.
func (a *app) offerTakeovers(ctx context.Context, client *apiclient.Client, url, typed string) error {
	list, _ := api.ModuleList.Do(ctx, client, api.None{}) // the repository has been added regardless
	for _, m := range list.Modules {
		if !slices.Contains(m.Rivals, url) || upload.ModuleOf(m.Repository) != m.Module {
			continue
		}
		fmt.Fprintf(a.stderr, "%s runs from a snapshot, and this repository has a module of that name\n", m.Module)
		if a.confirmByName(ctx, m.Module, typed, "let it take over "+m.Module+" with its data, config and domains") != nil {
			fmt.Fprintf(a.stderr, "%s keeps its snapshot; to switch later: mesh repo add %s --confirm %[1]s\n", m.Module, url)
			continue
		}
		err := a.moveModuleTo(ctx, client, m.Module, url, true)
		if err == nil {
			err = a.buildForDeploy(ctx, client, m.Module, false)
		}
		if err == nil {
			err = acceptTakeover(ctx, client, m.Module)
		}
		if err != nil {
			return err
		}
		fmt.Fprintf(a.stderr, "%s now comes from %s; deploy it with: mesh deploy %[1]s\n", m.Module, url)
	}
	return nil
}
