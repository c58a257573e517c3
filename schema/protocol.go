package schema

// Protocol is the version of what the controller exchanges with hosts and builders. Raise it when a declaration, command, job or
// report changes so that the previous release could not handle it. Programs of release 0.6 and earlier have none.
//
// Unlike [Version], it is stored in no document.
const Protocol = 1
