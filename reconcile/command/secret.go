package command

import (
	"time"

	"github.com/mesh-control/mesh/schema"
)

// ShareSecret has a host encrypt a module's generated secret for the controller, once the module declares it as shared. The
// result is a [schema.Sealed].
var ShareSecret = Kind{Name: "secret.share", Lane: LaneProvision, Attested: true, RetrySafe: true, Timeout: time.Minute, Payload: ShareSecretIn{}}

// ShareSecretIn is the payload of [ShareSecret].
type ShareSecretIn struct {
	Secret    schema.Sealed `json:"secret"`    // sealed to the node
	PublicKey []byte        `json:"publicKey"` // the controller's
}
