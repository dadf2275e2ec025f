"""Vectors from public models on Hugging Face: sentences, the tokens of language models, and crops of photographs."""

import pathlib

import numpy as np
import onnxruntime
import skimage.data
from huggingface_hub import hf_hub_download
from numpy.lib.stride_tricks import sliding_window_view
from PIL import Image
from safetensors import safe_open
from safetensors.numpy import load_file
from tokenizers import Tokenizer

# The model of the WordNet embeddings.
SENTENCE_MODEL = "Xenova/all-MiniLM-L6-v2"
IMAGE_MODEL = "timm/resnet18.a1_in1k"
# Public-domain and CC0 photographs that scikit-image ships.
PHOTOGRAPHS = ["astronaut.png", "brick.png", "camera.png", "chelsea.png", "coffee.png", "grass.png", "rocket.jpg"]
THUMBNAIL_PIXELS = 32


def sentences(texts: list[str]) -> np.ndarray:
    """The normalised mean of the model's output for the tokens of each text."""
    tokenizer = Tokenizer.from_file(hf_hub_download(SENTENCE_MODEL, "tokenizer.json")).compile()
    model = onnxruntime.InferenceSession(hf_hub_download(SENTENCE_MODEL, "onnx/model.onnx"))

    def embed(text: str) -> np.ndarray:
        tokens = tokenizer.encode(text)
        ids = np.array([tokens.ids[: sum(tokens.attention_mask)]], dtype=np.int64)
        inputs = {"input_ids": ids, "attention_mask": np.ones_like(ids), "token_type_ids": np.zeros_like(ids)}
        mean = model.run(None, inputs)[0][0].mean(axis=0)
        return mean / np.linalg.norm(mean)

    return np.array([embed(text) for text in texts])


def tokens(model: str, tensor: str) -> np.ndarray:
    """A model's table of token embeddings. Their lengths differ, and rare tokens form tight clusters."""
    with safe_open(hf_hub_download(model, "model.safetensors"), framework="np") as weights:
        return weights.get_tensor(tensor)


def photographs(random: np.random.Generator, count: int) -> np.ndarray:
    """The pooled features of random crops. They are not negative, and overlapping crops are near-duplicates."""
    directory = pathlib.Path(skimage.data.__file__).parent
    images = [Image.open(directory / name).convert("RGB") for name in PHOTOGRAPHS]

    def crop(image: Image.Image) -> np.ndarray:
        side = random.integers(THUMBNAIL_PIXELS, min(image.size) // 2)
        left, top = (random.integers(length - side) for length in image.size)
        thumbnail = image.resize((THUMBNAIL_PIXELS,) * 2, box=(left, top, left + side, top + side))
        return (np.asarray(thumbnail, dtype=np.float32) / 255 - 0.45) / 0.225

    crops = np.array([crop(images[number % len(images)]) for number in range(count)])
    weights = load_file(hf_hub_download(IMAGE_MODEL, "model.safetensors"))
    return np.concatenate([resnet18(weights, crops[start : start + 500]) for start in range(0, count, 500)])


def resnet18(weights: dict[str, np.ndarray], images: np.ndarray) -> np.ndarray:
    """Runs the network without its classifier. These few lines save an installation of PyTorch."""

    def windows(x: np.ndarray, size: int, stride: int) -> np.ndarray:
        padded = np.pad(x, [(0, 0), (size // 2,) * 2, (size // 2,) * 2, (0, 0)])
        return sliding_window_view(padded, (size, size), axis=(1, 2))[:, ::stride, ::stride]

    def convolve(x: np.ndarray, convolution: str, norm: str, stride: int) -> np.ndarray:
        kernel = weights[f"{convolution}.weight"]
        x = np.tensordot(windows(x, kernel.shape[-1], stride), kernel, axes=([3, 4, 5], [1, 2, 3]))
        scale = weights[f"{norm}.weight"] / np.sqrt(weights[f"{norm}.running_var"] + 1e-5)
        return (x - weights[f"{norm}.running_mean"]) * scale + weights[f"{norm}.bias"]

    x = windows(convolve(images, "conv1", "bn1", 2).clip(0), 3, 2).max(axis=(4, 5))
    for block in (f"layer{layer}.{number}" for layer in range(1, 5) for number in range(2)):
        stride = 2 if f"{block}.downsample.0.weight" in weights else 1
        shortcut = convolve(x, f"{block}.downsample.0", f"{block}.downsample.1", stride) if stride == 2 else x
        x = convolve(x, f"{block}.conv1", f"{block}.bn1", stride).clip(0)
        x = (convolve(x, f"{block}.conv2", f"{block}.bn2", 1) + shortcut).clip(0)
    return x.mean(axis=(1, 2))
