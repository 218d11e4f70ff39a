module helix/clients/common

go 1.27.0
