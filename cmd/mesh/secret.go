package main

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

// maxSecret bounds a given value, in bytes.
const maxSecret = 64 << 10

func (a *app) secretCommand() *cobra.Command {
	command := &cobra.Command{Use: "secret", Short: "What modules keep to themselves and what they are granted, never the values"}
	in := api.SecretGiveIn{}
	var file string
	give := &cobra.Command{
		Use: "give MODULE NAME --node NODE [--file FILE]", Short: "Give a secret the mesh cannot make; the value comes from standard input or a file", Args: cobra.ExactArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			in.Module, in.Name = args[0], args[1]
			value, err := a.secretValue(cmd.Context(), file)
			if err != nil {
				return err
			}
			in.Value = value
			return a.ask(cmd, func(ctx context.Context, client *apiclient.Client) error {
				if _, err := api.SecretGive.Do(ctx, client, in); err != nil {
					return err
				}
				warnTrailingNewline(a.stderr, value)
				return a.did("secret %s of %s is sealed to %s", in.Name, in.Module, in.Node)
			})
		},
	}
	nodeFlag(give, &in.Node)
	give.Flags().StringVar(&file, "file", "", "read the value from this file")
	list := &cobra.Command{
		Use: "ls", Short: "Every secret with its origin and age", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return answered(a, cmd, api.SecretList, api.None{}, func(out api.SecretListOut) {
				rows := make([][]string, 0, len(out.Secrets))
				for _, s := range out.Secrets {
					usable := "yes"
					if !s.Usable {
						usable = "no, sealed to an older key"
					}
					rows = append(rows, []string{s.Node, s.Module, s.Name, s.Origin, cmp.Or(s.Provider, "-"), ago(s.Made), usable})
				}
				table(a.stdout, "no secrets", []string{"NODE", "MODULE", "SECRET", "ORIGIN", "OF", "MADE", "USABLE"}, rows)
			})
		},
	}
	command.AddCommand(give, a.secretRotateCommand(), list)
	return command
}

func (a *app) secretRotateCommand() *cobra.Command {
	in := api.SecretRotateIn{}
	rotate := &cobra.Command{
		Use: "rotate MODULE NAME --node NODE", Short: "Make another value of a secret that the mesh made; nothing changes before a push", Args: cobra.ExactArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			in.Module, in.Name = args[0], args[1]
			return answered(a, cmd, api.SecretRotate, in, func(out api.SecretRotateOut) {
				fmt.Fprintf(a.stdout, "secret %s of %s has another value, which goes out with: mesh push %s\n", in.Name, in.Module, strings.Join(out.Nodes, " "))
			})
		},
	}
	nodeFlag(rotate, &in.Node)
	return rotate
}

// secretValue reads a secret from a file, which may be a pipe, or with "" from standard input.
func (a *app) secretValue(ctx context.Context, file string) ([]byte, error) {
	value, err := await(ctx, a, "the value from "+cmp.Or(file, "standard input"), func() ([]byte, error) {
		reader := a.stdin
		if file != "" {
			opened, err := os.Open(file)
			if err != nil {
				return nil, err
			}
			defer opened.Close()
			reader = opened
		}
		return io.ReadAll(io.LimitReader(reader, maxSecret+1))
	})
	switch {
	case err != nil:
		return nil, fmt.Errorf("read the value: %w", err)
	case len(value) == 0:
		return nil, usage("the value is empty; give it on standard input or in a file")
	case len(value) > maxSecret:
		return nil, usage("the value is larger than %d KiB", maxSecret>>10)
	}
	return value, nil
}

// warnTrailingNewline warns about a single line that ends in a newline, as echo writes it.
// Values of several lines, such as PEM keys, normally end in one.
func warnTrailingNewline(stderr io.Writer, value []byte) {
	if _, rest, found := bytes.Cut(value, []byte("\n")); found && len(rest) == 0 {
		_, _ = io.WriteString(stderr, "warning: the value ends in a newline, which is stored with it; to omit it, give the value again with printf %s instead of echo\n")
	}
}
