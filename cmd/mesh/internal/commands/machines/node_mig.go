package machines

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

func nodeMIGCommand(a *cli.App) *cobra.Command {
	var in api.MIGSetIn
	var cancel bool
	command := &cobra.Command{
		Use:   "mig NODE [--gpu ADDRESS --layout PROFILES | --gpu ADDRESS --cancel]",
		Short: "Set the MIG layout of an NVIDIA card, or list a node's cards (experimental)",
		Long: "Divide an NVIDIA card into MIG slices, which modules claim as devices of class mig. The card accepts no\n" +
			"new bookings, and changes once its holders have left; none is evicted. Without flags, list the node's cards.",
		Example: "  mesh node mig n2\n  mesh node mig n2 --gpu 0000:3b:00.0 --layout 3g.40gb,2g.20gb,2g.20gb",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			in.Node = args[0]
			switch {
			case in.GPU == "" && in.Layout == "" && !cancel:
				return cli.CallAndPrint(a, cmd, api.MIGList, api.NodeRef{Node: in.Node}, func(out api.MIGListOut) { printCards(a, out.Cards...) })
			case in.GPU == "" || cancel == (in.Layout != ""):
				return cli.UsageError("specify --gpu, and either --layout or --cancel")
			case cancel:
				return cli.CallAndPrint(a, cmd, api.MIGCancel, api.MIGCardRef{Node: in.Node, GPU: in.GPU}, func(card api.MIGCard) { printCards(a, card) })
			}
			return a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error { return changeLayout(ctx, a, client, in) })
		},
	}
	command.Flags().StringVar(&in.GPU, "gpu", "", "PCI address of the card")
	command.Flags().StringVar(&in.Layout, "layout", "", "MIG profiles separated by commas, or off")
	command.Flags().BoolVar(&cancel, "cancel", false, "withdraw a change that is still waiting")
	return command
}

func printCards(a *cli.App, cards ...api.MIGCard) {
	rows := [][]string{}
	for _, card := range cards {
		change := ""
		if card.State != "" {
			change = strings.TrimSuffix(fmt.Sprintf("%s (%s): %s", card.Wanted, card.State, card.Message), ": ")
		}
		rows = append(rows, []string{card.GPU, card.Layout, cmp.Or(strings.Join(card.Holders, ", "), "-"), cmp.Or(change, "-")})
	}
	cli.PrintTable(a.Stdout, "the node reports no NVIDIA card", []string{"GPU", "LAYOUT", "BOOKED BY", "CHANGE"}, rows)
}

// changeLayout follows the change until it ends, or has to wait for something that may take days.
func changeLayout(ctx context.Context, a *cli.App, client api.Caller, in api.MIGSetIn) error {
	if err := a.Confirm(ctx, fmt.Sprintf("block new bookings of card %s on %s, and replace its slices once it is free?", in.GPU, in.Node)); err != nil {
		return err
	}
	card, err := api.MIGSet.Do(ctx, client, in)
	if err != nil {
		return err
	}
	inProgress := func() bool {
		return card.State == api.MIGApplying || (card.State == api.MIGWaiting && card.Message == "")
	}
	if inProgress() {
		fmt.Fprintf(a.Stderr, "applying %s to card %s\n", card.Wanted, card.GPU)
	}
	status := "mesh node mig " + in.Node
	for wanted := card.Wanted; inProgress(); {
		backoff.Sleep(ctx, 300*time.Millisecond)
		out, err := api.MIGList.Do(ctx, client, api.NodeRef{Node: in.Node})
		if err != nil {
			fmt.Fprintln(a.Stderr, "the change continues; to check it, run: "+status)
			return err
		}
		i := slices.IndexFunc(out.Cards, func(c api.MIGCard) bool { return c.GPU == card.GPU })
		if i < 0 || cmp.Or(out.Cards[i].Wanted, out.Cards[i].Layout) != wanted {
			return &cli.ExitError{Code: cli.ExitFailed, Message: "the change was cancelled or replaced", Hints: []string{status}}
		}
		card = out.Cards[i]
	}
	if card.State == api.MIGFailed {
		return &cli.ExitError{Code: cli.ExitFailed, Message: "cannot change the layout of card " + card.GPU + ": " + card.Message, Hints: []string{status}}
	}
	return a.PrintResult(card, func() {
		if card.State == "" {
			fmt.Fprintf(a.Stdout, "card %s of %s has the layout %s\n", card.GPU, in.Node, card.Layout)
			return
		}
		fmt.Fprintf(a.Stdout, "the change is waiting: %s\n%s shows its progress; add --gpu %s --cancel to withdraw it\n", card.Message, status, card.GPU)
	})
}
