package change

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/cmdline"
	"github.com/mesh-control/mesh/internal/hint"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

func secretCommand(a *cli.App) *cobra.Command {
	command := &cobra.Command{Use: "secret", Short: "Manage module secrets; their values are never shown"}
	in := api.SecretGiveIn{}
	var file string
	give := &cobra.Command{
		Use:   "give MODULE NAME [--node NODE] [--previews] [--file FILE]",
		Short: "Set a module's secret from standard input or a file",
		Long: "Set a module's secret from standard input or a file.\n\n" +
			"The value is stored byte for byte, so use printf rather than echo, which adds a newline.",
		Example: "  mesh secret give shop api-key --node n1 --file api-key.txt",
		Args:    cobra.ExactArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			in.Module, in.Name = args[0], args[1]
			value, err := a.ReadSecretValue(cmd.Context(), file)
			if err != nil {
				return err
			}
			in.Value = value
			return a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
				if _, err := api.SecretGive.Do(ctx, client, in); err != nil {
					return err
				}
				warnTrailingNewline(a.Stderr, value)
				if in.Previews {
					return a.PrintDone("secret %s is set for the previews of %s; each gets it with its next deploy", in.Name, in.Module)
				}
				return a.PrintDone("secret %s of %s is sealed to %s; deploy it with: %s",
					in.Name, in.Module, cmp.Or(in.Node, "all of its nodes"), hint.Apply(in.Module))
			})
		},
	}
	cmdline.AddSingleNodeFlag(give, &in.Node, "name of the node; required unless the secret is shared")
	give.Flags().BoolVar(&in.Previews, "previews", false, "give the value to all of the module's previews, also future ones, instead of to the module")
	give.Flags().StringVar(&file, "file", "", "read the secret's value from this file instead of standard input")
	list := &cobra.Command{
		Use:     "ls [MODULE]",
		Short:   "List module secrets with their origin and creation time; values are never shown",
		Example: "  mesh secret ls\n  mesh secret ls shop",
		Args:    cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
				return listSecrets(ctx, a, client, strings.Join(args, ""))
			})
		},
	}
	command.AddCommand(give, secretRotateCommand(a), secretRemoveCommand(a), list)
	return command
}

// listSecrets prints the secrets of a module, or of all modules for "".
func listSecrets(ctx context.Context, a *cli.App, client api.Caller, module string) error {
	out, err := api.SecretList.Do(ctx, client, api.None{})
	if err != nil {
		return err
	}
	empty := "no secrets"
	if module != "" {
		out.Secrets = slices.DeleteFunc(out.Secrets, func(s api.SecretInfo) bool { return s.Module != module })
		empty = "no secrets of " + module + "; mesh secret ls lists all"
	}
	return a.PrintResult(out, func() {
		rows := make([][]string, 0, len(out.Secrets))
		for _, s := range out.Secrets {
			usable := "yes"
			if !s.Usable {
				usable = "no, sealed to an older key"
			}
			rows = append(rows, []string{cmp.Or(s.Node, "(shared)"), s.Module, s.Name, s.Origin, cmp.Or(s.Provider, "-"), cli.TimeAgo(s.Made), usable})
		}
		cli.PrintTable(a.Stdout, empty, []string{"NODE", "MODULE", "SECRET", "ORIGIN", "PROVIDER", "CREATED", "USABLE"}, rows)
	})
}

func secretRotateCommand(a *cli.App) *cobra.Command {
	in := api.SecretRotateIn{}
	rotate := &cobra.Command{
		Use:     "rotate MODULE NAME [--node NODE]",
		Short:   "Regenerate a secret that the mesh generated; the next push deploys the new value",
		Example: "  mesh secret rotate shop postgresql\n  mesh secret rotate shop session-key --node n1",
		Args:    cobra.ExactArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			in.Module, in.Name = args[0], args[1]
			return cli.CallAndPrint(a, cmd, api.SecretRotate, in, func(out api.SecretRotateOut) {
				fmt.Fprintf(a.Stdout, "rotated secret %s of %s; deploy it with: %s\n", in.Name, in.Module, cmp.Or(out.Next, hint.Apply(in.Module)))
			})
		},
	}
	cmdline.AddSingleNodeFlag(rotate, &in.Node, "rotate only on this node (default: all of the module's nodes)")
	return rotate
}

func secretRemoveCommand(a *cli.App) *cobra.Command {
	var in api.SecretRemoveIn
	command := &cobra.Command{
		Use:     "rm MODULE NAME [--previews]",
		Aliases: []string{"unset"},
		Short:   "Delete a secret that its module no longer uses",
		Long: "Delete a module's own secret on all nodes, once no assigned or deployed version declares it. A version\n" +
			"that declares it again, also after a rollback, gets a new value or waits for one, and cannot read data\n" +
			"that was encrypted with the old one.",
		Example: "  mesh secret rm shop api-key",
		Args:    cobra.ExactArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			in.Module, in.Name = args[0], args[1]
			secret := "secret " + in.Name + " of " + in.Module
			if in.Previews {
				secret = "secret " + in.Name + " for future previews of " + in.Module
			}
			return a.ApplyChangeIfConfirmed(cmd, "", func(ctx context.Context, client *apiclient.Client) error {
				deletion := cli.DataChange{Action: "delete " + secret, Name: in.Module, Permanent: true}
				if err := deletion.Confirm(ctx, a); err != nil {
					return err
				}
				_, err := api.SecretRemove.Do(ctx, client, in)
				return err
			}, "deleted %s", secret)
		},
	}
	command.Flags().BoolVar(&in.Previews, "previews", false, "delete the value that future previews would get; the present ones keep theirs")
	return command
}

// warnTrailingNewline warns if a single-line secret ends in a newline, which `echo` probably added by
// accident. Multi-line secrets, such as PEM keys, normally end in a newline and get no warning.
func warnTrailingNewline(stderr io.Writer, value []byte) {
	if _, rest, found := bytes.Cut(value, []byte("\n")); found && len(rest) == 0 {
		_, _ = io.WriteString(stderr, "warning: the value ends in a newline, which is stored with it; "+
			"to omit it, give the value again with printf %s instead of echo\n")
	}
}
