// A slider with a button that moves it by itself.

import { h } from "../../../agent/page/dom.js";

/**
 * @param {string} label The name of the slider.
 * @param {(value: number) => void} show Draws a position.
 * @param {() => number} playMs How long playing from the start to the end takes.
 */
export function player(label, show, playMs) {
  /** @type {HTMLInputElement} */
  const slider = h("input", { type: "range", min: 0, "aria-label": label });
  /** @type {HTMLButtonElement} */
  const button = h("button", { type: "button", class: "play" }, "Play");
  /** @type {number | null} The requested animation frame, while it plays. */
  let playing = null;

  function pause() {
    if (playing != null) cancelAnimationFrame(playing);
    playing = null;
    button.textContent = "Play";
  }

  function move(/** @type {number} */ value) {
    slider.value = `${value}`;
    show(slider.valueAsNumber);
  }

  function jump(/** @type {number} */ value) {
    pause();
    move(value);
  }

  function play() {
    const end = Number(slider.max);
    const [from, begun] = [slider.valueAsNumber % end, performance.now()];
    const step = () => {
      move(from + ((performance.now() - begun) * end) / playMs());
      if (slider.valueAsNumber < end) playing = requestAnimationFrame(step);
      else pause();
    };
    button.textContent = "Pause";
    step();
  }

  slider.addEventListener("input", () => jump(slider.valueAsNumber));
  button.addEventListener("click", () => (playing == null ? play() : pause()));
  return { slider, button, jump };
}
