package api

import "time"

// InstallerOperator is the identity with which mesh-genesis calls a running mesh. No person has its token.
const InstallerOperator = "installer@mesh-genesis"

// Operator is a person or program that may call the controller.
type Operator struct {
	Name    string    `json:"name"`    // name of the operator
	Actions []string  `json:"actions"` // permission patterns, in addition to its roles, that apply to all resources
	Grants  []Grant   `json:"grants"`  // its roles
	Created time.Time `json:"created"`
	Expires time.Time `json:"expires,omitzero"` // token expiry; zero means never
}

// Grant gives an operator a role.
type Grant struct {
	Role string `json:"role"` // name of the role
	// Scope limits the role to one resource (module/shop, node/n1), a tenant (tenant/a), a label (label/zone=eu) or an
	// environment's modules (environment/staging). An empty Scope covers all resources.
	Scope string `json:"scope,omitempty"`
}

func (g Grant) String() string {
	if g.Scope == "" {
		return g.Role
	}
	return g.Role + " on " + g.Scope
}

// OperatorAddIn creates an operator.
type OperatorAddIn struct {
	Name   string  `json:"name"`           // name of the new operator
	Grants []Grant `json:"grants"`         // its roles; at least one
	Days   int     `json:"days,omitempty"` // the token's lifetime, at most 3650; 0 means that it never expires
}

// OperatorTokenIn replaces an operator's token.
type OperatorTokenIn struct {
	Name string `json:"name"`           // name of the operator
	Days int    `json:"days,omitempty"` // the new token's lifetime, at most 3650; 0 means that it never expires
}

// OperatorToken is a newly issued token. The controller does not store it and cannot show it again.
type OperatorToken struct {
	Name    string    `json:"name"`             // name of the operator
	Token   string    `json:"token"`            // the bearer token
	Expires time.Time `json:"expires,omitzero"` // zero means never
}

// OperatorGrantIn grants or revokes an operator's role.
type OperatorGrantIn struct {
	Name string `json:"name"` // name of the operator
	Grant
}

// OperatorRef names an operator.
type OperatorRef struct {
	Name string `json:"name"` // name of the operator
}

// OperatorListOut holds the operators, sorted by name.
type OperatorListOut struct {
	Operators []Operator `json:"operators"`
}

// Role is a set of permission patterns.
type Role struct {
	Name    string   `json:"name"`              // name of the role
	Summary string   `json:"summary,omitempty"` // description for listings
	Actions []string `json:"actions"`           // patterns such as mesh:builds:* or mesh:*:read; each must match a known action
	BuiltIn bool     `json:"builtIn,omitempty"` // the role cannot be changed; set in responses, ignored in requests
}

// RoleRef names a role.
type RoleRef struct {
	Name string `json:"name"` // name of the role
}

// RoleListOut lists the roles, built-in ones first.
type RoleListOut struct {
	Roles   []Role   `json:"roles"`
	Actions []string `json:"actions"` // all known actions
}
