package api

// GPUClearFault lets modules book a card again that was withdrawn after a fatal error.
var GPUClearFault = Call[MIGCardRef, None]{"gpus", "clear", "mesh:nodes:mig", Mutation}
