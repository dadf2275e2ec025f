"""A few texts with fixed embeddings and metadata, for the stores of applications."""

CAT, KITTEN, DOG, TRAIN = "a cat sleeps", "a kitten plays", "a dog barks", "a train leaves"
VECTORS = {CAT: [1.0, 0.0, 0.0], KITTEN: [0.9, 0.3, 0.0], DOG: [0.5, 0.8, 0.0], TRAIN: [0.0, 0.1, 1.0]}
KINDS = {CAT: "pet", KITTEN: "pet", DOG: "pet", TRAIN: "vehicle"}
# The embedding of every query. The texts above are in the order of their distance from it.
QUERY = [1.0, 0.1, 0.0]
