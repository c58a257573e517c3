package issuer

import "strconv"

// The names of the derived secrets that can be rotated, each on its own.
const (
	GitSecretName      = "git-server"
	DatabaseSecretName = "tls"
	MetricsSecretName  = "metrics-token"
)

// Rotated returns the issuer of a secret that has been rotated n times. Nothing from one issuer is valid for another.
func (i *Issuer) Rotated(n int) *Issuer {
	if n == 0 {
		return i
	}
	return New(i.derive("generation " + strconv.Itoa(n)))
}
