// Package revocation lets the controller revoke the registry tokens of nodes and modules.
//
// Those tokens do not expire, because a node must be able to pull while no controller runs. Instead, the controller counts the
// revocations for each holder, and sends the counts to the registries. A token's subject ends with the count at which it was issued,
// so no clocks are compared. A separate claim would be refused by the registries of earlier releases.
package revocation

import (
	"strconv"
	"strings"
)

const (
	// Path is the registry's endpoint at which PUT replaces the [Counts].
	Path = "/mesh/v1/revocations"
	// Action is the registry-wide permission for that.
	Action = "revoke"
)

// Counts holds the number of revocations for each [Holder].
type Counts map[string]int

// AllModules stands for a node's host and all of its modules.
const AllModules = "*"

// Holder names a module on a node.
func Holder(module, node string) string { return module + "/" + node }

func (c Counts) total(holder string) int {
	_, node, _ := strings.Cut(holder, "/")
	return c[holder] + c[Holder(AllModules, node)]
}

// Subject returns the subject for a new token.
func (c Counts) Subject(holder string) string {
	if total := c.total(holder); total > 0 {
		return holder + "#" + strconv.Itoa(total)
	}
	return holder
}

// Revokes reports whether a token with this subject was issued before a revocation.
func (c Counts) Revokes(subject string) bool {
	holder, suffix, _ := strings.Cut(subject, "#")
	issuedAt, _ := strconv.Atoi(suffix) // 0 without a suffix
	return issuedAt < c.total(holder)
}
