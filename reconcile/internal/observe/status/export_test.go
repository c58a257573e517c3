package status

var SuspectModules = suspectModules
