package fleet

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/deploys"
	"github.com/mesh-control/mesh/cmd/mesh/internal/releases"
	"github.com/mesh-control/mesh/internal/hint"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
	"github.com/mesh-control/mesh/schema"
)

// promotion is the JSON output of `mesh promote`.
type promotion struct {
	Module string   `json:"module"`
	Digest string   `json:"digest"`
	From   []string `json:"from"` // nodes that already run the manifest
	To     []string `json:"to"`   // nodes now pinned to the manifest
}

func promoteCommand(a *cli.App) *cobra.Command {
	var from, to string
	var options deploys.DeployOptions
	command := &cobra.Command{
		Use:   "promote MODULE --from ENVIRONMENT|LABEL=VALUE [--to LABEL=VALUE]",
		Short: "Release what an environment runs to production, or pin nodes to what others run",
		Long: "Release the commit and artifacts that an environment runs, without a build. Config, secrets and data\n" +
			"stay production's. The command shows the commit, and whether production's ref contains it, and asks.\n" +
			"It then continues like 'mesh deploy'. The promotion lasts until that ref next changes the module.\n" +
			"A preview is refused, and so are build variables that differ.\n\n" +
			"With labels, find the module version that runs on the source nodes (--from), and pin the target nodes\n" +
			"(--to) to that version. All source nodes must run the same manifest and be healthy. The change takes\n" +
			"effect at the next push.",
		Example: "  mesh promote shop --from staging\n  mesh promote shop --from stage=test --to stage=prod",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if from == "" {
				return cli.UsageError("--from: expected an environment, or LABEL=VALUE")
			}
			if !strings.Contains(from, "=") && to == "" {
				options.Request.Module = args[0]
				options.Request.From = from
				options.Command = deploys.RepeatCommand(cmd, args[0])
				var err error
				if options.Request.SoakSeconds, err = releases.SoakSeconds(cmd, options.Soak); err != nil {
					return err
				}
				return a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
					return deploys.Deploy(ctx, a, client, options)
				})
			}
			if options.Request.Retry || options.Request.UpdateImages || cmd.Flags().Changed("soak") {
				return cli.UsageError("--retry, --soak and --update-images apply only to an environment")
			}
			for flag, label := range map[string]string{"--from": from, "--to": to} {
				if key, value, _ := strings.Cut(label, "="); key == "" || value == "" {
					return cli.UsageError("%s: expected LABEL=VALUE", flag)
				}
			}
			return a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
				return promoteModule(ctx, a, client, args[0], from, to)
			})
		},
	}
	command.Flags().StringVar(&from, "from", "", "environment that runs the version to promote, or the label of the nodes that do, as LABEL=VALUE (required)")
	command.Flags().StringVar(&to, "to", "", "label of the nodes that should get the promoted version, as LABEL=VALUE (required with a label in --from)")
	command.Flags().BoolVar(&options.Request.Retry, "retry", false, "try again although the same version failed to deploy before")
	command.Flags().DurationVar(&options.Soak, "soak", 0, releases.SoakHelp)
	command.Flags().BoolVar(&options.Request.UpdateImages, "update-images", false, "also take the environment's version of images that move only on request")
	return command
}

func promoteModule(ctx context.Context, a *cli.App, client *apiclient.Client, module, from, to string) error {
	list, err := listComposedNodes(ctx, client, from, to)
	if err != nil {
		return err
	}
	p := promotion{Module: module, To: []string{}}
	if p.Digest, p.From, err = commonRunningDigest(list.Nodes, module, from); err != nil {
		return err
	}
	targets := instancesWithLabel(list.Nodes, module, to)
	if len(targets) == 0 {
		return &cli.ExitError{
			Code: cli.ExitFailed, Message: "no node with label " + to + " has module " + module,
			Hints: []string{"mesh assign " + module + " --node NODE", "mesh node label NODE " + to},
		}
	}
	err = a.ConfirmPlan(ctx, func() {
		fmt.Fprintf(a.Stdout, "%s %s, which runs on %s\n", module, cli.ShortID(p.Digest), strings.Join(p.From, ", "))
		for _, target := range targets {
			fmt.Fprintf(a.Stdout, "  %s: %s -> %s\n", target.node.Name, cli.ShortID(target.module.Declared), cli.ShortID(p.Digest))
		}
	}, "pin these nodes?")
	if err != nil {
		return err
	}
	for _, target := range targets {
		if _, err := api.AssignmentAdd.Do(ctx, client, api.AssignIn{Module: module, Node: target.node.Name, At: p.Digest}); err != nil {
			if len(p.To) > 0 {
				fmt.Fprintf(a.Stderr, "pinned only on %s\n", strings.Join(p.To, ", "))
			}
			return err
		}
		p.To = append(p.To, target.node.Name)
	}
	return a.PrintResult(p, func() {
		fmt.Fprintf(a.Stdout, "%s is pinned on %s; %s deploys it\n", module, strings.Join(p.To, ", "), hint.ReleaseBuild(module))
		if others := otherNodesBehind(list.Nodes, module, p.To); len(others) > 0 {
			fmt.Fprintf(a.Stdout, "that also updates %s on %s; mesh push %s does not, but includes other modules' pending changes\n",
				module, strings.Join(others, ", "), strings.Join(p.To, " "))
		}
	})
}

// listComposedNodes lists the nodes once those with one of the labels are composed. Until then, a node omits a module that was
// just assigned to it.
func listComposedNodes(ctx context.Context, client *apiclient.Client, labels ...string) (api.NodeListOut, error) {
	list, err := api.NodeList.Do(ctx, client, api.None{})
	if err != nil {
		return list, err
	}
	var labelled []string
	for _, node := range list.Nodes {
		if slices.ContainsFunc(labels, func(label string) bool { return hasLabel(node, label) }) {
			labelled = append(labelled, node.Name)
		}
	}
	if len(labelled) == 0 {
		return list, nil
	}
	_, err = api.DeliveryPlan.Do(ctx, client, api.PlanIn{Nodes: labelled}) // waits for them, or names one that cannot be composed
	if api.HasCode(err, api.CodeForbidden) {                               // a role may assign without reading plans
		return list, nil
	}
	if err != nil {
		return list, err
	}
	return api.NodeList.Do(ctx, client, api.None{})
}

// hasLabel reports whether a node has the given LABEL=VALUE.
func hasLabel(node api.Node, label string) bool {
	key, value, _ := strings.Cut(label, "=")
	return node.Labels[key] == value
}

// otherNodesBehind returns the nodes besides targets on which a deploy would change the module's build.
func otherNodesBehind(nodes []api.Node, module string, targets []string) (names []string) {
	for _, node := range nodes {
		if on := node.On(module); on != nil && on.Declared != on.Told && !slices.Contains(targets, node.Name) {
			names = append(names, node.Name)
		}
	}
	return names
}

// moduleInstance is a module on a node.
type moduleInstance struct {
	node   api.Node
	module api.NodeModule
}

// instancesWithLabel returns the module's instances on the nodes that have the given LABEL=VALUE, preserving
// the nodes' order.
func instancesWithLabel(nodes []api.Node, module, label string) []moduleInstance {
	var found []moduleInstance
	for _, node := range nodes {
		if on := node.On(module); on != nil && hasLabel(node, label) {
			found = append(found, moduleInstance{node, *on})
		}
	}
	return found
}

// commonRunningDigest returns the digest of the module's manifest on the nodes with the given LABEL=VALUE,
// and the names of those nodes. It fails unless all of them are healthy and run the same manifest.
func commonRunningDigest(nodes []api.Node, module, label string) (digest string, names []string, err error) {
	for _, instance := range instancesWithLabel(nodes, module, label) {
		name := instance.node.Name
		unknown := slices.Contains([]string{api.NodeSilent, api.NodeNeverHeard, api.NodePushed}, instance.node.State)
		failed := api.ApplyFailed(instance.module.Outcome) || schema.ModuleOf(instance.node.FailedResource) == module
		if unknown || failed || instance.module.Running == "" ||
			(instance.module.State != api.NodeModuleRunning && instance.module.State != api.NodeModuleBehind) {
			return "", nil, &cli.ExitError{
				Code: cli.ExitBlocked, Message: fmt.Sprintf("%s is not healthy on %s: the node is %s, the module is %s",
					module, name, instance.node.State, instance.module.State),
				Hints: []string{"mesh why " + module + " " + name},
			}
		}
		if digest != "" && digest != instance.module.Running {
			return "", nil, &cli.ExitError{
				Code: cli.ExitBlocked, Message: fmt.Sprintf("node %s runs version %s of module %s, but node %s runs version %s", names[0],
					cli.ShortID(digest), module, name, cli.ShortID(instance.module.Running)),
				Hints: []string{hint.ReleaseBuild(module), "mesh node show " + name},
			}
		}
		digest, names = instance.module.Running, append(names, name)
	}
	if digest == "" {
		return "", nil, &cli.ExitError{
			Code: cli.ExitFailed, Message: "no node with label " + label + " has module " + module,
			Hints: []string{"mesh node ls", "mesh node label NODE " + label},
		}
	}
	return digest, names, nil
}
