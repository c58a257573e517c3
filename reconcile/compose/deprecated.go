package compose

// GiveAgain calls [SetSecretCommand].
//
// Deprecated: use SetSecretCommand.
func GiveAgain(module, name, node string) string {
	return SetSecretCommand(module, name, node)
}
