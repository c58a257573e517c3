package host

import (
	"context"
	"strings"

	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/protocol/ownmodules"
	"github.com/mesh-control/mesh/reconcile/command"
)

// handleShareSecret seals an application's secret to the controller. That gives the command's signer no new power, because it can
// also deploy code that reads the secret.
func (dc *dataCommands) handleShareSecret(_ context.Context, order command.Order) (any, error) {
	var in command.ShareSecretIn
	if err := command.Decode(order.Payload, &in); err != nil {
		return nil, err
	}
	purpose, _ := pki.ParseSealInfo(in.Secret.Info)
	if !strings.HasPrefix(purpose.Secret, "secret.") || ownmodules.IsShipped(purpose.Module) {
		return nil, command.Refuse(command.Refused, "only an application's own secret can be shared")
	}
	value, err := pki.Open(dc.identity.Sealing, in.Secret)
	if err != nil {
		return nil, err
	}
	return pki.Seal(in.PublicKey, in.Secret.Info, value)
}
