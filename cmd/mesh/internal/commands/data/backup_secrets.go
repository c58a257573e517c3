package data

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/protocol/backupfile"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

func addSecretFlags(command *cobra.Command, in *api.MoveIn, keyFile *string) {
	command.Flags().StringVar(keyFile, "key-file", "", "recovery key, to take a node's own secrets to another node; it is not sent to the controller")
	command.Flags().BoolVar(&in.NewSecrets, "new-secrets", false, "let another node generate its own secrets, if the data does not depend on them")
	command.MarkFlagsMutuallyExclusive("key-file", "new-secrets")
}

// resealSecrets seals to their new nodes the secrets that a plan lists. It prints each node's key, which only the controller vouches for.
// owner is the module whose backup has the secrets.
func resealSecrets(a *cli.App, plan api.BackupRun, owner, keyFile string, in *api.MoveIn) error {
	if keyFile == "" && len(plan.Secrets) > 0 {
		return plan.Secrets[0].Refusal(in.Module)
	}
	if keyFile == "" {
		return nil
	}
	key, err := backupfile.ReadKeyFile(keyFile, a.Stdin)
	if err != nil {
		return err
	}
	if in.Secrets, err = apiclient.Reseal(key, owner, plan.Secrets); err != nil {
		return err
	}
	for _, secret := range plan.Secrets {
		fmt.Fprintf(a.Stderr, "secret %s goes to %s, whose key is %s\n", secret.Name, secret.Node, pki.KeyFingerprint(secret.SealingKey))
	}
	return nil
}
