package schema

// Procfile makes each build take the commands of a module's containers and jobs from a Procfile.
type Procfile struct {
	File   string   `json:"file"`             // need not exist
	Main   string   `json:"main,omitempty"`   // the process of the container "server"; by default web
	Before string   `json:"before,omitempty"` // a shell command that precedes each process but release
	Skip   []string `json:"skip,omitempty"`   // the processes whose lines are not used
}
