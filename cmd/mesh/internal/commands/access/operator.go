package access

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

func operatorCommand(a *cli.App) *cobra.Command {
	root := &cobra.Command{
		Use:   "operator",
		Short: "Manage operators (user and service accounts) and their permissions",
		Long: `Manage operators (user and service accounts) and their permissions.

To invite a person who signs in with a password, run 'mesh dashboard' and choose People.`,
	}
	list := &cobra.Command{
		Use:     "ls",
		Short:   "List operators and their roles",
		Example: "  mesh operator ls",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return cli.CallAndPrint(a, cmd, api.OperatorList, api.None{}, func(out api.OperatorListOut) {
				rows := [][]string{}
				for _, o := range out.Operators {
					roles := append([]string{}, o.Actions...)
					for _, grant := range o.Grants {
						roles = append(roles, grant.String())
					}
					expires := "-"
					if !o.Expires.IsZero() {
						expires = o.Expires.UTC().Format(time.DateOnly)
					}
					rows = append(rows, []string{o.Name, cli.OrDash(strings.Join(roles, ", ")), expires})
				}
				cli.PrintTable(a.Stdout, "no operators", []string{"OPERATOR", "PERMISSIONS", "EXPIRES"}, rows)
			})
		},
	}
	root.AddCommand(list, operatorAddCommand(a), operatorTokenCommand(a), operatorGrantOrRevokeCommand(a, true), operatorGrantOrRevokeCommand(a, false),
		operatorRemoveCommand(a))
	return root
}

func operatorAddCommand(a *cli.App) *cobra.Command {
	in := api.OperatorAddIn{}
	var file string
	var roles []string
	var on scopeList
	cmd := &cobra.Command{
		Use:   "add NAME --role ROLE [--on SCOPE,…] [--days N] --out FILE",
		Short: "Create an operator (a user or service account) and write the context file that it logs in with",
		Long: "Create an operator for a person or a program, and write the context file that it logs in with.\n" +
			"The token in the file cannot be retrieved again.\n\n" +
			"A scope is a resource (module/shop, node/n1), a label (label/zone=eu) or a tenant (tenant/a).",
		Example: "  mesh operator add oncall --role maintainer --on module/shop --out oncall.json\n" +
			"  mesh operator add ci --role builder --days 90 --out ci.json",
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			in.Name = args[0]
			scopes := splitScopes(on.values()...)
			for _, role := range roles {
				for _, scope := range scopes {
					in.Grants = append(in.Grants, api.Grant{Role: role, Scope: scope})
				}
			}
			return issueContextFile(a, cmd, file, func(ctx context.Context, client *apiclient.Client) (api.OperatorToken, error) {
				token, err := api.OperatorAdd.Do(ctx, client, in)
				if err == nil {
					printGrantWarnings(ctx, a, client, in.Grants)
				}
				return token, err
			})
		},
	}
	cmd.Flags().StringSliceVar(&roles, "role", nil, "comma-separated roles to grant to the operator (see 'mesh role ls')")
	cmd.Flags().Var(&on, "on", "limit the roles to these scopes, such as module/shop or node/n1 (default: the whole mesh)")
	cmd.Flags().IntVar(&in.Days, "days", 0, "number of days until the token expires (default: never expires)")
	addContextOutFlag(cmd, &file)
	return cmd
}

func operatorTokenCommand(a *cli.App) *cobra.Command {
	in := api.OperatorTokenIn{}
	var file string
	cmd := &cobra.Command{
		Use:   "token NAME [--days N] --out FILE",
		Short: "Replace an operator's token and write a new context file",
		Long: "Replace an operator's token and write a new context file. This also revokes the operator's dashboard\n" +
			"sessions and password. In the dashboard, People has a link that sets a new password.",
		Example: "  mesh operator token ci --days 90 --out ci-new.json",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			in.Name = args[0]
			return issueContextFile(a, cmd, file, func(ctx context.Context, client *apiclient.Client) (api.OperatorToken, error) {
				return api.OperatorRenew.Do(ctx, client, in)
			})
		},
	}
	cmd.Flags().IntVar(&in.Days, "days", 0, "number of days until the new token expires (default: never expires)")
	addContextOutFlag(cmd, &file)
	return cmd
}

func addContextOutFlag(cmd *cobra.Command, file *string) {
	cmd.Flags().StringVar(file, "out", "", "file to write the operator's token and the controller's address to (mode 0600); use - for standard output")
	_ = cmd.MarkFlagRequired("out")
}

// issueContextFile obtains a new operator token and writes a context file with that token and the current
// controller's address.
func issueContextFile(a *cli.App, cmd *cobra.Command, path string, issue func(context.Context, *apiclient.Client) (api.OperatorToken, error)) error {
	return a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
		file, err := apiclient.ReadContext(a.ContextFile(a.ContextPath))
		if err != nil {
			return err
		}
		out := os.Stdout
		if path != "-" { // create the file first: the token is returned only once, so a later failure would lose it
			if out, err = os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600); err != nil {
				return err
			}
		}
		token, err := issue(ctx, client)
		if err != nil {
			if path != "-" {
				err = errors.Join(err, out.Close(), os.Remove(path))
			}
			return err
		}
		file.Token = token.Token
		if file.SSH != "" && !hasReplacedOwnToken(ctx, a, client) {
			file.SSH, file.ControllerPort = "", 0 // the SSH login is the caller's own
		}
		text, err := json.MarshalIndent(file, "", "  ")
		if err != nil {
			return err
		}
		if path == "-" {
			_, err = fmt.Fprintln(a.Stdout, string(text))
			return err
		}
		_, err = fmt.Fprintln(out, string(text))
		if err = errors.Join(err, out.Close()); err != nil {
			return err
		}
		return a.PrintDone("%s is the context file of %s: use mesh --context %s, or copy it to ~/.config/mesh/context.json on another machine",
			path, token.Name, path)
	})
}

// hasReplacedOwnToken reports, also to the user, whether the client's token has stopped working.
func hasReplacedOwnToken(ctx context.Context, a *cli.App, client *apiclient.Client) bool {
	client.Patience = 0 // the new token is not on disk yet
	_, err := api.NodeList.Do(ctx, client, api.None{})
	replaced := api.HasCode(err, api.CodeUnauthenticated)
	if replaced {
		fmt.Fprintf(a.Stderr, "note: this was your own token; move the new file to %s\n", a.ContextFile(a.ContextPath))
	}
	return replaced
}

func operatorGrantOrRevokeCommand(a *cli.App, grant bool) *cobra.Command {
	var on scopeList
	call, verb, short := api.OperatorGrant, "grant", "Grant a role to an operator"
	if !grant {
		call, verb, short = api.OperatorRevoke, "revoke", "Revoke a role from an operator"
	}
	cmd := &cobra.Command{
		Use:     verb + " NAME ROLE [--on SCOPE,…]",
		Short:   short,
		Example: "  mesh operator " + verb + " oncall deployer --on module/shop",
		Args:    cobra.ExactArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
				grants, err := changeGrants(ctx, a, client, args[1], on, !grant, func(g api.Grant) error {
					_, err := call.Do(ctx, client, api.OperatorGrantIn{Name: args[0], Grant: g})
					return err
				})
				if err != nil {
					return err
				}
				return a.PrintDone("%s %s %s", args[0], map[bool]string{true: "is", false: "is no longer"}[grant], grants)
			})
		},
	}
	cmd.Flags().Var(&on, "on", "scopes that the role applies to, such as module/shop or node/n1 (default: the whole mesh)")
	return cmd
}

func roleCommand(a *cli.App) *cobra.Command {
	root := &cobra.Command{Use: "role", Short: "Manage roles, the sets of permissions granted to operators"}
	var actions bool
	list := &cobra.Command{
		Use:     "ls [--actions]",
		Short:   "List roles and the actions (permissions) that each allows",
		Example: "  mesh role ls\n  mesh role ls --actions",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return cli.CallAndPrint(a, cmd, api.RoleList, api.None{}, func(out api.RoleListOut) {
				if actions {
					fmt.Fprintln(a.Stdout, strings.Join(out.Actions, "\n"))
					return
				}
				rows := [][]string{}
				for _, role := range out.Roles {
					rows = append(rows, []string{role.Name, cli.OrDash(role.Summary), strings.Join(role.Actions, " ")})
				}
				cli.PrintTable(a.Stdout, "no roles", []string{"ROLE", "", "ACTIONS"}, rows)
			})
		},
	}
	list.Flags().BoolVar(&actions, "actions", false, "list every action that a role can allow, instead of listing roles")
	var summary string
	put := &cobra.Command{
		Use:     "put NAME ACTION…",
		Short:   "Create or replace a role that allows the given actions",
		Example: "  mesh role put ci 'mesh:builds:*' mesh:nodes:read --summary \"CI pipelines\"",
		Args:    cobra.MinimumNArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			role := api.Role{Name: args[0], Summary: summary, Actions: args[1:]}
			return a.ApplyChangeIfConfirmed(cmd, "", func(ctx context.Context, client *apiclient.Client) error {
				_, err := api.RolePut.Do(ctx, client, role)
				return err
			}, "role %s allows %s", role.Name, strings.Join(role.Actions, ", "))
		},
	}
	put.Flags().StringVar(&summary, "summary", "", "description of the role")
	remove := &cobra.Command{
		Use:     "rm NAME",
		Short:   "Remove a role that is not granted to any operator",
		Example: "  mesh role rm ci",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.ApplyChangeIfConfirmed(cmd, "", func(ctx context.Context, client *apiclient.Client) error {
				_, err := api.RoleRemove.Do(ctx, client, api.RoleRef{Name: args[0]})
				return err
			}, "removed role %s", args[0])
		},
	}
	root.AddCommand(list, put, remove)
	return root
}
