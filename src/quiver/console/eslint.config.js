// Lint rules for the console.

import js from "@eslint/js";

const MARKUP_SINKS = ["innerHTML", "outerHTML", "insertAdjacentHTML"];

export default [
  js.configs.recommended,
  {
    rules: {
      // tsc knows the browser's globals, and reports undefined names.
      "no-undef": "off",
      eqeqeq: "error",
      "prefer-const": "error",
      "max-lines": ["error", 600],
      "no-restricted-properties": [
        "error",
        ...MARKUP_SINKS.map((property) => ({ property, message: "Use h(), so that values stay text." })),
      ],
    },
  },
];
