// Package protocol groups the messages and files that two of Mesh's programs exchange. A package here has no state, so that
// both sides can import it.
package protocol
