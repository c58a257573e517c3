// Package access groups the controller's code that decides who may do what.
//
//   - iam has operators, roles and tokens, tenancy the tenants, and signin the dashboard's sessions.
//   - approvals holds a disruptive command until other operators approve it.
//   - audit seals the audit log, and auditsinks forwards it.
//   - requesters stops the work of an operator who has lost access, and loadedplugins notices a missing plugin.
package access
