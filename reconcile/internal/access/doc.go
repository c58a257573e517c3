// Package access groups the controller's code that decides who may use a mesh. Operators, roles and tokens are in the public
// package iam.
//
//   - signin signs browsers in to the dashboard.
//   - departure and requesters end what an operator has started when that operator loses access.
//   - keychange replaces a mesh's keys, exposure reports servers that are too open, and loadedplugins notices a missing plugin.
package access
