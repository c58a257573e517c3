package main

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
	"github.com/mesh-control/mesh/reconcile/compose"
)

// reviewComposeNeeds compares the grants and variables that a Compose file needs with the flags and with what the mesh has.
// Unless this is a dry run, it fails if a grant is lacking. client may be nil.
func (p *launchPlan) reviewComposeNeeds(ctx context.Context, client *apiclient.Client, o launchOptions) error {
	if unused := without(o.grants, p.grants); len(unused) > 0 {
		return usageError("--grant %s: the project does not ask for that; --dry-run lists what it needs", unused[0])
	}
	lacking := without(p.grants, o.grants)
	if client != nil && p.module.Compose != nil {
		granted, err := p.readGrantsAndConfig(ctx, client)
		if err != nil && !hasErrorCode(err, api.CodeNotFound) {
			return err
		}
		if p.replaces == "" {
			lacking = without(lacking, granted)
		} else {
			p.staleGrants = without(granted, o.grants)
		}
	}
	if len(p.missing) > 0 {
		p.notes = append(p.notes, "required, but not set: "+strings.Join(p.missing, ", ")+"; add them to .env, or to a file for --env-file")
	}
	if len(lacking) == 0 {
		return nil
	}
	problem := fmt.Sprintf("the Compose file asks for access that can give it root on the node, or reach other modules: %q", lacking)
	remedy := "remove that from the file or, if you trust its authors, repeat the command with"
	for _, name := range lacking {
		remedy += " --grant " + compose.QuoteGrant(name)
	}
	if !o.dryRun {
		return &exitError{code: exitUsage, message: problem, hints: []string{remedy}}
	}
	p.notes = append(p.notes, problem+"; "+remedy)
	return nil
}

// readGrantsAndConfig returns the module's grants, and removes the variables that its config has from the missing ones.
func (p *launchPlan) readGrantsAndConfig(ctx context.Context, client api.Caller) (granted []string, err error) {
	var grants api.ModuleGrants
	if len(p.grants) > 0 || p.replaces != "" {
		grants, err = api.ModuleGrantList.Do(ctx, client, api.ModuleGrantListIn{Module: p.module.Name})
	}
	if err != nil || len(p.missing) == 0 {
		return grants.Granted, err
	}
	config, err := api.ConfigList.Do(ctx, client, api.ConfigRef{Module: p.module.Name})
	for _, v := range config.Variables {
		p.missing = without(p.missing, []string{v.Name})
	}
	return grants.Granted, err
}

// without returns the elements of list that are not in others.
func without(list, others []string) []string {
	return slices.DeleteFunc(slices.Clone(list), func(item string) bool { return slices.Contains(others, item) })
}
