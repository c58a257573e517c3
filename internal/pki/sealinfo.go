package pki

import "strings"

// SealPurpose holds the arguments of [SealInfo].
type SealPurpose struct{ Mesh, Node, Fingerprint, Module, Secret, Version string }

// ParseSealInfo is the inverse of [SealInfo]. It returns the zero value for any other text.
func ParseSealInfo(info string) (_ SealPurpose, ok bool) {
	f := strings.Split(info, "\n")
	if len(f) != 7 || info != SealInfo(f[1], f[2], f[3], f[4], f[5], f[6]) {
		return SealPurpose{}, false
	}
	return SealPurpose{f[1], f[2], f[3], f[4], f[5], f[6]}, true
}
