package loop

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/cmdline"
	"github.com/mesh-control/mesh/cmd/mesh/internal/launch"
	"github.com/mesh-control/mesh/internal/shortlist"
	"github.com/mesh-control/mesh/reconcile/apiclient"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/schema"
)

// launchOptions holds the arguments of `mesh launch`.
type launchOptions struct {
	launch.Options
	credentialFiles credentialFiles
	typedName       string
	tenant, pool    string
	dryRun          bool
}

// launchOutput is the JSON output of `mesh launch`.
type launchOutput struct {
	Module     string         `json:"module"`
	Source     string         `json:"source"`
	URL        string         `json:"url,omitempty"`     // empty for a module without a route
	URLs       []string       `json:"urls,omitempty"`    // one for each host name that the plan makes public
	Live       bool           `json:"live"`              // URL has answered
	Config     []string       `json:"config"`            // the names of the variables that are stored
	Missing    []string       `json:"missing,omitempty"` // the required variables that have no value
	Grants     []string       `json:"grants,omitempty"`  // the access to the node that a Compose file asks for
	Notes      []string       `json:"notes"`
	Decisions  []string       `json:"decisions,omitempty"` // the notes that the operator may have to act on
	Definition *schema.Module `json:"definition"`
}

func launchCommand(a *cli.App) *cobra.Command {
	var o launchOptions
	command := &cobra.Command{
		Use:   "launch [DIR | COMPOSE-FILE | GIT-URL]",
		Short: "Deploy a directory, repository or image, and print its address",
		Long: "Deploy a project that has a Compose file, a Dockerfile or a module.json, a Go, Node, Python or Rust\n" +
			"project, or a static site. The command shows what it found, asks once, and prints the address when it\n" +
			"has answered. Run it again to resume or to redeploy.\n\n" +
			"A directory gets a module.json, and is uploaded as a snapshot unless the mesh can read its commit\n" +
			"from its remote. The values of its .env file become the module's config. For a git URL without a\n" +
			"module.json, the mesh keeps the generated file and follows the branch. For a private repository,\n" +
			"the command asks for a token, or prints a deploy key if the URL uses SSH.\n\n" + cli.ExitHelp,
		Example: "  mesh launch\n  mesh launch --with postgresql --host shop.example.org\n" +
			"  mesh launch https://git.example.org/team/shop.git\n  mesh launch --image nginx:1.27 --name web",
		Args: cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			o.Target = cmp.Or(args...)
			o.Host = cmdline.HostNameArgument(o.Host)
			if err := cmp.Or(o.Check(), o.checkCredentialFlags()); err != nil {
				return err
			}
			if info, err := os.Stat(a.ContextFile(a.ContextPath)); o.dryRun && (err != nil || info.IsDir()) {
				return a.WithLocalTimeout(cmd.Context(), func(ctx context.Context) error { return launchModule(ctx, a, nil, o) })
			}
			return a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error { return launchModule(ctx, a, client, o) })
		},
	}
	flags := command.Flags()
	flags.StringVar(&o.Name, "name", "", "name of the module (default: that of the directory, repository or image)")
	flags.StringVar(&o.Image, "image", "", "run this image instead of building a project")
	flags.StringVar(&o.App, "app", "", cmdline.AppFlagHelp)
	flags.StringVar(&o.Ref, "ref", "", "branch or tag of a git URL (default: the remote's HEAD)")
	flags.IntVar(&o.Port, "port", 0, "port on which the application serves HTTP (default: detected)")
	flags.StringVar(&o.Host, "host", "", "host name to serve it under (default: MODULE.DOMAIN; see 'mesh domain')")
	flags.StringVar(&o.EnvFile, "env-file", "", ".env or JSON file to store as the config (default: those of the directory's .env that it lacks)")
	flags.StringSliceVar(&o.With, "with", nil, "databases to provide: postgresql, mysql or redis")
	flags.StringArrayVar(&o.Plain, "plain", nil, "write this Compose variable to module.json, as NAME=VALUE or as a NAME of .env; it is then not secret")
	flags.StringArrayVar(&o.Grants, "grant", nil, "allow a Compose file this access to the node, which -y never does (see 'mesh module grant')")
	flags.IntVar(&o.Replicas, "replicas", 0, "number of replicas (default: 1, or as many as it has)")
	flags.StringVar(&o.tenant, "tenant", "", "tenant that owns the replicas; cannot be changed later")
	flags.StringVar(&o.pool, "pool", "", "pool whose nodes run the replicas (default: its present one, or the default pool)")
	flags.BoolVar(&o.dryRun, "dry-run", false, "only show what was found; also works without a context")
	o.credentialFiles.addFlags(command)
	cli.AddConfirmFlag(command, &o.typedName)
	return command
}

// launchModule runs `mesh launch`. client is nil in a dry run without a mesh.
func launchModule(ctx context.Context, a *cli.App, client *apiclient.Client, o launchOptions) error {
	if !a.Yes && !o.dryRun {
		o.AllowBuildArg = func(name string) bool {
			return a.Confirm(ctx, name+" is a build argument. Write its value to module.json, where it is not secret?") == nil
		}
	}
	launcher := a.Launcher(client)
	plan, err := planLaunch(ctx, a, launcher, o)
	if err == nil {
		err = explainComposeNeeds(plan, o.dryRun)
	}
	if err != nil {
		return err
	}
	name := plan.Module.Name
	out := launchOutput{
		Missing: plan.Missing, Grants: plan.Grants, Decisions: plan.Decisions, URLs: apiclient.ExpectedURLs(ctx, launcher.API, plan.Module),
		Module: name, Source: plan.Source.String(), URL: apiclient.ExpectedURL(ctx, launcher.API, plan.Module), Definition: plan.Module,
		Config: append([]string{}, slices.Sorted(maps.Keys(plan.Config))...), Notes: append([]string{}, plan.Notes...),
	}
	if o.dryRun {
		plan.Folded = nil
	}
	printLaunchPlan(a.WithProgressOutput(), plan)
	action := strings.TrimSuffix("launch "+name+" as "+strings.Join(out.URLs, ", "), " as ") + o.describePlacement()
	if o.dryRun {
		return a.PrintResult(out, func() { fmt.Fprintln(a.Stdout, "would "+action) })
	}
	if plan.Replaces != "" {
		err = a.ConfirmByName(ctx, name, o.typedName, "take over "+name+" with its data, config and domains")
	} else {
		err = a.Confirm(ctx, action+"?")
	}
	if err == nil {
		err = applyLaunch(ctx, a, client, plan, o)
	}
	if err == nil {
		removeDeployKey(a, o.Target)
		out.URL, err = awaitAnswer(ctx, a, client, plan.Module)
	}
	if err != nil {
		return err
	}
	warnIfUnprotected(ctx, a, client, name)
	out.Live = out.URL != ""
	return a.PrintResult(out, func() { fmt.Fprintln(a.Stdout, cmp.Or(out.URL, name+" runs, and has no route")) })
}

func (o launchOptions) describePlacement() (text string) {
	if o.tenant != "" {
		text += " for the tenant " + o.tenant
	}
	if o.pool != "" {
		text += " in the pool " + o.pool
	}
	return text
}

// explainComposeNeeds adds notes on the missing variables and grants. Unless this is a dry run, it fails if a grant is lacking.
func explainComposeNeeds(plan *launch.Plan, dryRun bool) error {
	var variables []string
	for _, name := range plan.Missing {
		if strings.HasPrefix(name, schema.ConfigFilePrefix) {
			plan.AddDecisions("a file that the Compose file mounts is missing; create it, or store its content with " +
				compose.SetConfigCommand(plan.Module.Name, []string{name}))
		} else {
			variables = append(variables, name)
		}
	}
	if len(variables) > 0 {
		plan.AddDecisions("required, but not set: " + strings.Join(variables, ", ") + "; add them to .env, or to a file for --env-file")
	}
	if len(plan.Lacking) == 0 {
		return nil
	}
	problem := fmt.Sprintf("the Compose file asks for access that can give it root on the node, or reach other modules: %q", plan.Lacking)
	remedy := "remove that from the file or, if you trust its authors, repeat the command with"
	for _, name := range plan.Lacking {
		remedy += " --grant " + compose.QuoteGrant(name)
	}
	if !dryRun {
		return &cli.ExitError{Code: cli.ExitUsage, Message: problem, Hints: []string{remedy}}
	}
	plan.AddDecisions(problem + "; " + remedy)
	return nil
}

// maxPlanVariables limits the names in a printed plan. The JSON output has all.
const maxPlanVariables = 5

func printLaunchPlan(a *cli.App, plan *launch.Plan) {
	fmt.Fprintln(a.Stdout, "found "+plan.Found)
	fmt.Fprintln(a.Stdout, "the source is "+plan.Source.String())
	if names := strings.Join(slices.Sorted(maps.Keys(plan.Files)), ", "); names != "" && plan.LocalDir != "" {
		fmt.Fprintf(a.Stdout, "writes %s, for you to commit\n", names)
	}
	if len(plan.Config) > 0 {
		fmt.Fprintf(a.Stdout, "stores %s encrypted in the mesh, not in git: %s\n",
			cli.Pluralize(len(plan.Config), "variable"), shortlist.Join(slices.Sorted(maps.Keys(plan.Config)), ", ", maxPlanVariables))
	}
	for _, note := range plan.Decisions {
		fmt.Fprintln(a.Stderr, "check: "+note)
	}
	for _, note := range plan.OtherNotes() {
		if !slices.Contains(plan.Folded, note) {
			fmt.Fprintln(a.Stderr, "note: "+note)
		}
	}
	if len(plan.Folded) > 0 {
		fmt.Fprintf(a.Stderr, "note: %d more notes need no decision; --dry-run prints them\n", len(plan.Folded))
	}
	if plan.Replaces != "" {
		fmt.Fprintf(a.Stderr, "warning: %s exists, and comes from %s; --name NAME launches a separate module\n", plan.Module.Name, plan.Replaces)
	}
}
