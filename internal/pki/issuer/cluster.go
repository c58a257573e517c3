package issuer

import (
	"crypto/ecdh"
	"slices"

	"github.com/mesh-control/mesh/internal/protocol/clusterstatus"
)

// clusterName names the CA of the module postgres-cluster, and its members in their certificates.
const clusterName = "postgres-cluster"

// ClusterMemberSecret returns the certificate chain, key and status token of a member of postgres-cluster, as PEM.
func (i *Issuer) ClusterMemberSecret(addresses ...string) ([]byte, error) {
	ca, err := i.deriveCA(clusterName)
	if err != nil {
		return nil, err
	}
	chain, key, err := ca.IssueUntilCAExpiry(clusterName, append(slices.Clip(addresses), "127.0.0.1"))
	return slices.Concat(chain, key, i.clusterToken()), err
}

// ClusterProxySecret returns the members' CA and the status token, as PEM. They give no access to any data.
func (i *Issuer) ClusterProxySecret() ([]byte, error) {
	ca, err := i.deriveCA(clusterName)
	return append([]byte(ca.certificate), i.clusterToken()...), err
}

func (i *Issuer) clusterToken() []byte {
	return encodePEM(clusterstatus.TokenBlock, i.derive(clusterName+" status token"))
}

// ClusterGrantKey returns the key to which the controller seals the grants of postgres-cluster. No node has it.
func (i *Issuer) ClusterGrantKey() (*ecdh.PrivateKey, error) {
	return ecdh.X25519().NewPrivateKey(i.derive(clusterName + " grant key"))
}
