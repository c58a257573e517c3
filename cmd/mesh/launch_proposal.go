package main

import "github.com/mesh-control/mesh/schema"

// projectOptions holds what the user has specified about a project.
type projectOptions struct {
	name         string
	dir          string            // the project's files; for a git URL, a temporary copy
	composeFiles []string          // relative to dir; empty if the user named none
	port         int               // the web port; 0 to detect it
	host         string            // of the web route; empty for the default name
	variables    map[string]string // from .env or --env-file, which are never uploaded
}

// proposal describes how a project will run.
type proposal struct {
	found  string            // such as "compose.yaml: web (port 3000), worker, db"
	notes  []string          // guesses and omissions
	files  map[string][]byte // generated files by relative path, including module.json
	text   []byte            // module.json, whether it was generated or not
	module *schema.Module    // as the builder will see it, with any Compose file expanded
	config map[string]string // the variables to store as the module's config
	grants []string          // access to the node that an operator must grant first
	// missing lists the required variables that config lacks. The module is held back until they are set.
	missing []string
}
