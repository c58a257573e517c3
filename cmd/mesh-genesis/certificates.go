package main

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/term"

	"github.com/mesh-control/mesh/cmd/internal/acmeoffer"
	"github.com/mesh-control/mesh/genesis"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

func isInteractive() bool {
	return term.IsTerminal(int(os.Stdin.Fd())) && term.IsTerminal(int(os.Stdout.Fd()))
}

// installWithCertificates installs the mesh, and then offers certificates for its domain.
func installWithCertificates(ctx context.Context, in *genesis.Installer, offer *acmeoffer.Offer) error {
	if err := offer.Prepare(isInteractive()); err != nil {
		return err
	}
	if err := in.Install(ctx); err != nil {
		return err
	}
	if offer.Requested() {
		return applyOffer(ctx, in.Dir, offer)
	}
	if in.Domain != "" && in.Domain != "localhost" && !in.Offline {
		if err := applyOffer(ctx, in.Dir, offer); err != nil {
			fmt.Printf("warning: %v; mesh cert acme sets up certificates\n", err)
		}
	}
	return nil
}

func applyOffer(ctx context.Context, dir string, offer *acmeoffer.Offer) error {
	file, err := apiclient.ReadContext(filepath.Join(dir, "operator.json"))
	if err != nil {
		return err
	}
	client := apiclient.New(file)
	defer client.Close()
	fmt.Println()
	_, err = offer.Apply(ctx, client, os.Stdout, func(question string) (bool, error) {
		if !isInteractive() {
			return false, nil
		}
		return askYesOrNo(ctx, question)
	})
	return err
}

func askYesOrNo(ctx context.Context, question string) (bool, error) {
	fmt.Print(question, " [y/N] ")
	answers := make(chan string, 1)
	go func() {
		line, _ := bufio.NewReader(os.Stdin).ReadString('\n') // no answer means no
		answers <- strings.ToLower(strings.TrimSpace(line))
	}()
	select {
	case answer := <-answers:
		return answer == "y" || answer == "yes", nil
	case <-ctx.Done():
		return false, ctx.Err()
	}
}
