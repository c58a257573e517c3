package ownmodules

// IsShipped is like [Has], but also reports true for the names of Mesh's providers.
func IsShipped(module string) bool { return (Core | DataServer).Includes(module) }
