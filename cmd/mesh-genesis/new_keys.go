package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/internal/keyprogress"
	"github.com/mesh-control/mesh/genesis"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

// newKeysFlags are the flags that repair and restore share.
type newKeysFlags struct {
	wanted  bool
	keyFile string
}

func (f *newKeysFlags) addTo(cmd *cobra.Command) {
	cmd.Flags().BoolVar(&f.wanted, "new-keys", false, "replace every key and password of the mesh; see docs/operations/new-keys.md")
	cmd.Flags().StringVar(&f.keyFile, "new-key-file", "", "`FILE` to create for the new recovery key; --new-keys needs it if the mesh has one")
}

// options returns nil unless new keys are wanted.
func (f *newKeysFlags) options() (*genesis.NewKeysOptions, error) {
	switch {
	case f.wanted:
		return &genesis.NewKeysOptions{KeyFile: f.keyFile}, nil
	case f.keyFile != "":
		return nil, errors.New("--new-key-file requires --new-keys")
	}
	return nil, nil //nolint:nilnil // nil is the option's value
}

func confirmNewKeys(ctx context.Context, status api.KeyStatus) error {
	fmt.Print(keyprogress.DescribeCost(status))
	if !isInteractive() {
		return errors.New("there is no terminal to confirm the new keys on: pass --yes")
	}
	confirmed, err := askYesOrNo(ctx, "replace every key of the mesh?")
	if err != nil {
		return err
	}
	if !confirmed {
		return errors.New("cancelled; nothing was changed")
	}
	return nil
}

// awaitNewCredentials waits for the first node's modules, and prints what the operator must still do.
func awaitNewCredentials(ctx context.Context, dir string) error {
	file, err := apiclient.ReadContext(filepath.Join(dir, "operator.json"))
	if err != nil {
		return err
	}
	client := apiclient.New(file)
	defer client.Close()
	client.Patience = time.Minute
	ctx, cancel := context.WithTimeout(ctx, keyprogress.Timeout)
	defer cancel()
	left, failures, err := keyprogress.Await(ctx, client, func(line string) { fmt.Println("       ", line) })
	if err != nil {
		return err
	}
	var steps []string
	for _, node := range left {
		if node.State == api.KeysAwaitRejoin {
			steps = append(steps, fmt.Sprintf("run on %s the line from: mesh node invite %[1]s --rejoin", node.Node))
		} else {
			fmt.Printf("warning: %s: %s\n", node.Node, node.Message)
		}
	}
	steps = append(steps, "on each workstation, run: mesh setup USER@HOST", "if the mesh has a backup target, run: mesh backup run")
	fmt.Printf("\n%s\n\nnext: %s\n", keyprogress.LeftToReplace, strings.Join(steps, "\n      "))
	if len(failures) > 0 {
		message := "the keys are replaced, but some modules have failed:"
		for _, failure := range failures {
			message += "\n  " + failure.Message
		}
		return errors.New(message)
	}
	return nil
}
