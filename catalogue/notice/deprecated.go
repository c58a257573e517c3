package notice

// ProvedBy calls [Notice.Verify].
//
// Deprecated: use Verify.
func (n *Notice) ProvedBy(secret string) bool {
	return n.Verify(secret)
}
