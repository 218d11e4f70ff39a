module helix/clients/kafka-go

go 1.27.0

replace helix/clients/common => ../common

require (
	github.com/segmentio/kafka-go v0.4.51
	helix/clients/common v0.0.0
)

require (
	github.com/klauspost/compress v1.21.1 // indirect
	// kafka-go asks for 4.1.15, which never ends reading the LZ4 frames that aiokafka and rskafka write.
	github.com/pierrec/lz4/v4 v4.2.1 // indirect
	github.com/xdg-go/scram v1.4.1 // indirect
	github.com/xdg-go/stringprep v1.0.5 // indirect
	golang.org/x/text v0.45.0 // indirect
)
