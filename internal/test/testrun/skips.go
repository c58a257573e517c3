package main

import (
	"fmt"
	"slices"
	"strings"
)

// expectedSkips lists the t.Skip messages that -skips=expected allows: skips that occur even as root with all
// dependencies installed.
var expectedSkips = []string{
	"this engine makes one of each name", // only older Docker versions allow duplicate network names
}

// skipPolicy returns the named policy ("any", "expected" or "none") as a function that reports whether a test
// may be skipped for a given reason.
func skipPolicy(name string) (func(reason string) bool, error) {
	switch name {
	case "any":
		return func(string) bool { return true }, nil
	case "none":
		return func(string) bool { return false }, nil
	case "expected":
		return func(reason string) bool {
			return slices.ContainsFunc(expectedSkips, func(prefix string) bool { return strings.HasPrefix(reason, prefix) })
		}, nil
	}
	return nil, fmt.Errorf("unknown skip policy %q: use any, expected or none", name)
}
