package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/internal/protocol/ownmodules"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/schema"
)

// launchOptions holds the arguments of `mesh launch`.
type launchOptions struct {
	projectOptions
	target, image, ref, envFile, typedName string
	with, plain, grants                    []string
	replicas                               int
	dryRun                                 bool
}

// launchPlan is what `mesh launch` has decided, before it changes anything.
type launchPlan struct {
	*proposal
	source      moduleSource
	localDir    string   // where the generated files are written; empty if the mesh keeps them
	replaces    string   // describes the other source that has the module's name, if any
	staleGrants []string // were given to that source
}

// launchOutput is the JSON output of `mesh launch`.
type launchOutput struct {
	Module     string         `json:"module"`
	Source     string         `json:"source"`
	URL        string         `json:"url,omitempty"`     // empty for a module without a route
	Live       bool           `json:"live"`              // URL has answered
	Config     []string       `json:"config"`            // the names of the variables that are stored
	Missing    []string       `json:"missing,omitempty"` // the required variables that have no value
	Grants     []string       `json:"grants,omitempty"`  // the access to the node that a Compose file asks for
	Notes      []string       `json:"notes"`
	Definition *schema.Module `json:"definition"`
}

func (a *app) launchCommand() *cobra.Command {
	var o launchOptions
	command := &cobra.Command{
		Use:   "launch [DIR | COMPOSE-FILE | GIT-URL]",
		Short: "Deploy a directory, repository or image, and print its address",
		Long: "Deploy a project that has a Compose file, a Dockerfile or a module.json, a Go, Node, Python or Rust\n" +
			"project, or a static site. The command shows what it found, asks once, and prints the address when it\n" +
			"has answered. Run it again to resume or to redeploy.\n\n" +
			"A directory gets a module.json, and is uploaded as a snapshot unless the mesh can read its commit\n" +
			"from its remote. The values of its .env file become the module's config. For a git URL without a\n" +
			"module.json, the mesh keeps the generated file and follows the branch.\n\n" + exitHelp,
		Example: "  mesh launch\n  mesh launch --with postgresql --host shop.example.org\n" +
			"  mesh launch https://git.example.org/team/shop.git\n  mesh launch --image nginx:1.27 --name web",
		Args: cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			o.target, o.host = cmp.Or(args...), strings.ToLower(o.host)
			if err := o.check(); err != nil {
				return err
			}
			if o.dryRun && !fileExists(a.contextFile(a.contextPath)) {
				return a.withLocalTimeout(cmd.Context(), func(ctx context.Context) error { return a.launch(ctx, nil, o) })
			}
			return a.withClient(cmd, func(ctx context.Context, client *apiclient.Client) error { return a.launch(ctx, client, o) })
		},
	}
	flags := command.Flags()
	flags.StringVar(&o.name, "name", "", "name of the module (default: that of the directory, repository or image)")
	flags.StringVar(&o.image, "image", "", "run this image instead of building a project")
	flags.StringVar(&o.ref, "ref", "", "branch or tag of a git URL (default: the remote's HEAD)")
	flags.IntVar(&o.port, "port", 0, "port on which the application serves HTTP (default: detected)")
	flags.StringVar(&o.host, "host", "", "host name to serve it under (default: MODULE.DOMAIN; see 'mesh domain')")
	flags.StringVar(&o.envFile, "env-file", "", "file of variables to store as the config (default: those of the directory's .env that it lacks)")
	flags.StringSliceVar(&o.with, "with", nil, "databases to provide: postgresql, mysql or redis")
	flags.StringArrayVar(&o.plain, "plain", nil, "write this Compose variable to module.json, as NAME=VALUE or as a NAME of .env; it is then not secret")
	flags.StringArrayVar(&o.grants, "grant", nil, "allow a Compose file this access to the node, which -y never does (see 'mesh module grant')")
	flags.IntVar(&o.replicas, "replicas", 0, "number of replicas (default: 1, or as many as it has)")
	flags.BoolVar(&o.dryRun, "dry-run", false, "only show what was found; needs no mesh")
	addConfirmFlag(command, &o.typedName)
	return command
}

func (o launchOptions) check() error {
	for _, provision := range o.with {
		if databaseVariables[provision] == nil {
			return usageError("--with %s: choose from %s", provision, strings.Join(slices.Sorted(maps.Keys(databaseVariables)), ", "))
		}
	}
	switch err := schema.CheckHostName(o.host); {
	case o.image != "" && o.target != "":
		return usageError("give either --image or a project")
	case o.ref != "" && !isGitURL(o.target):
		return usageError("--ref needs a git URL")
	case o.port < 0 || o.port > 65535:
		return usageError("--port %d: a port is between 1 and 65535", o.port)
	case o.replicas < 0:
		return usageError("--replicas %d: launch at least one", o.replicas)
	case o.host != "" && err != nil:
		return usageError("--host: %v", err)
	}
	return nil
}

// launch runs `mesh launch`. client is nil in a dry run without a mesh.
func (a *app) launch(ctx context.Context, client *apiclient.Client, o launchOptions) error {
	plan, err := a.planLaunch(ctx, client, o)
	if err != nil {
		return err
	}
	name := plan.module.Name
	if ownmodules.Has(name) {
		return &exitError{code: exitUsage, message: name + " is one of Mesh's own modules", hints: []string{"choose another name with --name NAME"}}
	}
	if client != nil {
		if err := plan.compareWithMesh(ctx, client, o.envFile != ""); err != nil {
			return err
		}
	}
	if err := plan.reviewComposeNeeds(ctx, client, o); err != nil {
		return err
	}
	out := launchOutput{
		Missing: plan.missing, Grants: plan.grants,
		Module: name, Source: plan.source.String(), URL: expectedURL(ctx, client, plan.module), Definition: plan.module,
		Config: append([]string{}, slices.Sorted(maps.Keys(plan.config))...), Notes: append([]string{}, plan.notes...),
	}
	a.withProgressOutput().printLaunchPlan(plan)
	action := strings.TrimSuffix("launch "+name+" as "+out.URL, " as ")
	if o.dryRun {
		return a.printResult(out, func() { fmt.Fprintln(a.stdout, "would "+action) })
	}
	if plan.replaces != "" {
		err = a.confirmByName(ctx, name, o.typedName, "take over "+name+" with its data, config and domains")
	} else {
		err = a.confirm(ctx, action+"?")
	}
	if err == nil {
		err = a.applyLaunch(ctx, client, plan, o)
	}
	if err == nil {
		out.URL, err = a.awaitAnswer(ctx, client, plan.module)
	}
	if err != nil {
		return err
	}
	out.Live = out.URL != ""
	return a.printResult(out, func() { fmt.Fprintln(a.stdout, cmp.Or(out.URL, name+" runs, and has no route")) })
}

func (a *app) printLaunchPlan(plan *launchPlan) {
	fmt.Fprintln(a.stdout, "found "+plan.found)
	fmt.Fprintln(a.stdout, "the source is "+plan.source.String())
	if names := strings.Join(slices.Sorted(maps.Keys(plan.files)), ", "); names != "" && plan.localDir != "" {
		fmt.Fprintf(a.stdout, "writes %s, for you to commit\n", names)
	}
	if len(plan.config) > 0 {
		fmt.Fprintf(a.stdout, "stores %s encrypted in the mesh, not in git: %s\n",
			pluralize(len(plan.config), "variable"), strings.Join(slices.Sorted(maps.Keys(plan.config)), ", "))
	}
	for _, note := range plan.notes {
		fmt.Fprintln(a.stderr, "note: "+note)
	}
	if plan.replaces != "" {
		fmt.Fprintf(a.stderr, "warning: %s exists, and comes from %s; --name NAME launches a separate module\n", plan.module.Name, plan.replaces)
	}
}

// applyLaunch carries a plan out. Each step can be repeated, so the next launch resumes an interrupted one.
func (a *app) applyLaunch(ctx context.Context, client *apiclient.Client, plan *launchPlan, o launchOptions) error {
	progress, name := *a, plan.module.Name
	progress.output, progress.stdout, progress.yes = "table", a.stderr, true
	if err := plan.writeFiles(); err != nil {
		return err
	}
	if err := progress.useSource(ctx, client, plan); err != nil {
		return err
	}
	if err := changeGrants(ctx, client, api.ModuleGrantIn{Module: name, Revoke: plan.staleGrants}); err != nil {
		return err
	}
	if len(plan.config) > 0 {
		if _, err := progress.storeConfig(ctx, client, api.ConfigChangeIn{ConfigRef: api.ConfigRef{Module: name}, Set: plan.config}); err != nil {
			return err
		}
	}
	if len(plan.missing) > 0 {
		return &exitError{code: exitFailed, message: name + " requires a value for " + strings.Join(plan.missing, ", "), hints: []string{
			compose.SetConfigCommand(name, plan.missing), "then run the command again",
		}}
	}
	in := api.ReleaseIn{Module: name, Retry: true}
	if o.replicas > 0 {
		in.Place = &api.PlaceIn{Module: name, Replicas: &o.replicas}
	}
	err := progress.awaitActiveReleases(ctx, client, name)
	if err == nil {
		in.Place, err = completePlacement(ctx, client, name, in.Place)
	}
	if err == nil {
		err = progress.buildForDeploy(ctx, client, name, false)
	}
	if err == nil { // after the build, which revokes the grants if it comes from another repository
		err = changeGrants(ctx, client, api.ModuleGrantIn{Module: name, Grant: o.grants})
	}
	if err == nil && (plan.replaces != "" || o.typedName == name) {
		err = acceptTakeover(ctx, client, name)
	}
	if err != nil {
		return err
	}
	progress.stdout = io.Discard // the release's result has the URL, which has not answered yet
	err = progress.release(ctx, client, in, "", false)
	if failure, ok := errors.AsType[*exitError](err); ok && failure.code == exitPartly {
		failure.hints = append(launchHints(ctx, client, name, o), failure.hints...)
	}
	return err
}

// launchHints returns the commands that address the fault of a module's last release.
func launchHints(ctx context.Context, client api.Caller, module string, o launchOptions) (hints []string) {
	again := strings.TrimSpace("mesh launch " + o.target)
	if o.image != "" {
		again += " --image " + o.image
	}
	if o.name != "" {
		again += " --name " + o.name
	}
	list, _ := api.ReleaseList.Do(ctx, client, api.ReleaseListIn{Module: module, Limit: 1}) // the failure is reported regardless
	for _, release := range list.Releases {
		for _, step := range release.Steps {
			switch fault := step.Fault; {
			case fault.OtherPort != 0:
				return []string{fmt.Sprintf("%s --port %d", again, fault.OtherPort)}
			case fault.Reason == schema.FaultOutOfMemory:
				return []string{`raise "limits.memory" in module.json, or free memory on the node; then run ` + again}
			case fault.Reason == schema.FaultExited, fault.Reason == schema.FaultJobFailed:
				return []string{"if its output asks for a variable: mesh config set " + module + " NAME=VALUE, then " + again,
					"if it needs a database: " + again + " --with postgresql"}
			}
		}
	}
	return nil
}
