package schema

import "strings"

// ModuleOf returns the module part of a declared resource's id, "<module>/<name>".
func ModuleOf(resourceID string) string {
	module, _, _ := strings.Cut(resourceID, "/")
	return module
}
