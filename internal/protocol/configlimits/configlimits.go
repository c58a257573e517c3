// Package configlimits holds the limits of a module's config, which the controller enforces and a launch checks beforehand.
package configlimits

// The number of variables, and the size of their values together.
const (
	MaxVariables = 500
	MaxBytes     = 256 << 10
)
