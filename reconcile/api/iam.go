package api

import "time"

// Operator is a person or program that may call the controller. Grants lists the operator's roles. Actions
// lists additional permission patterns that apply to all resources.
type Operator struct {
	Name    string    `json:"name"`
	Actions []string  `json:"actions"`
	Grants  []Grant   `json:"grants"`
	Created time.Time `json:"created"`
	Expires time.Time `json:"expires,omitzero"` // token expiry; zero means never
}

// Grant gives an operator a role. Scope limits it to one resource (module/shop, node/n1), a tenant (tenant/a),
// a label (label/zone=eu) or an environment's modules (environment/staging). An empty Scope covers all resources.
type Grant struct {
	Role  string `json:"role"`
	Scope string `json:"scope,omitempty"`
}

func (g Grant) String() string {
	if g.Scope == "" {
		return g.Role
	}
	return g.Role + " on " + g.Scope
}

// OperatorAddIn creates an operator. Days is the token's lifetime; 0 means it never expires.
type OperatorAddIn struct {
	Name   string  `json:"name"`
	Grants []Grant `json:"grants"`
	Days   int     `json:"days,omitempty"`
}

// OperatorTokenIn replaces an operator's token.
type OperatorTokenIn struct {
	Name string `json:"name"`
	Days int    `json:"days,omitempty"`
}

// OperatorToken is a newly issued token. The controller does not store it and cannot show it again.
type OperatorToken struct {
	Name    string    `json:"name"`
	Token   string    `json:"token"`
	Expires time.Time `json:"expires,omitzero"`
}

// OperatorGrantIn grants or revokes an operator's role.
type OperatorGrantIn struct {
	Name string `json:"name"`
	Grant
}

// OperatorRef names an operator.
type OperatorRef struct {
	Name string `json:"name"`
}

// OperatorListOut holds the operators, sorted by name.
type OperatorListOut struct {
	Operators []Operator `json:"operators"`
}

// Role is a set of permission patterns, such as mesh:builds:* or mesh:*:read.
type Role struct {
	Name    string   `json:"name"`
	Summary string   `json:"summary,omitempty"`
	Actions []string `json:"actions"`
	BuiltIn bool     `json:"builtIn,omitempty"`
}

// RoleRef names a role.
type RoleRef struct {
	Name string `json:"name"`
}

// RoleListOut lists the roles, built-in ones first, and all known actions.
type RoleListOut struct {
	Roles   []Role   `json:"roles"`
	Actions []string `json:"actions"`
}
