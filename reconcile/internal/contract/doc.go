// Package contract groups the parts of the extension contract that plugins do not see.
//
//   - apidoc has the comments for the OpenAPI document.
//   - parent defines what a stored operation adds to the calls that are its steps.
package contract
