module dragnet.test/cluster

go 1.21
