import js from '@eslint/js';

export default [
  { ignores: ['web/vendor'] },
  js.configs.recommended,
  {
    rules: {
      // The type checker knows the browser's globals.
      'no-undef': 'off',
      eqeqeq: 'error',
      'max-len': ['error', 120],
      'max-lines': ['error', 600],
      'max-lines-per-function': ['error', 70],
      'no-console': 'error',
      'no-eval': 'error',
      'prefer-const': 'error',
      'no-restricted-syntax': ['error', {
        selector: 'Identifier[name=/HTML$/], TemplateElement[value.raw=/innerHTML/i]',
        message: 'Records, keys, tags and names are only ever text.',
      }],
    },
  },
];
